package tasks_test

import (
	"bytes"
	"encoding/hex"
	"net/http"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/version"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestThePullPolicyIsStoredUnlessItIsTheDefault(t *testing.T) {
	w := apitest.NewWorld(t)
	for asked, want := range map[string]task.PullPolicy{api.PullAlways: task.PullAlways, api.PullMissing: "", api.PullNever: task.PullNever} {
		shown := w.Task(w.Do(http.MethodPost, "/v2/tasks", `{"image":"a:1","pull":"`+asked+`"}`))
		if stored := w.Snapshot().Task(task.ID(shown.ID)).Spec.Pull; stored != want || shown.Spec.Pull != string(want) {
			t.Errorf("%s: got %q stored and %q shown, want %q", asked, stored, shown.Spec.Pull, want)
		}
	}
}

func TestATarIsSealedCountedAndWiped(t *testing.T) {
	w := apitest.NewWorld(t)
	text := strings.Repeat("confidential", 1000)
	a := w.Do(http.MethodPost, "/v2/tasks", `{"image":"a:1","files_tar":"`+text+`"}`)
	id := task.ID(w.Task(a).ID)
	if got := w.Task(a).Spec.FilesTarBytes; got != int64(len(text)) || bytes.Contains(a.Body, []byte("confidential")) {
		t.Errorf("got %s, want only the size of the tar", a.Body)
	}
	if s := w.Snapshot().Task(id).Spec; s.FilesTar != nil || !bytes.Contains(s.Secrets, []byte(hex.EncodeToString([]byte(text)))) {
		t.Errorf("got a tar of %d bytes and secrets of %d, want the tar among the secrets", len(s.FilesTar), len(s.Secrets))
	}
	if got := w.Snapshot().Counts().PendingBytes; got < int64(len(text)) {
		t.Errorf("got %d bytes in the queue, want at least %d", got, len(text))
	}
	if s := w.Apply(state.Stop{Task: id, Outcome: task.Cancelled}).Task.Spec; s.Secrets != nil || s.FilesTarSize != int64(len(text)) {
		t.Errorf("at the end: got secrets of %d bytes and the size %d, want only the size", len(s.Secrets), s.FilesTarSize)
	}
	if s := (task.Spec{FilesTar: []byte(text)}).Wiped(); s.FilesTar != nil {
		t.Error("the spec that an agent writes into its journal keeps the tar")
	}
}

// A node that has just started knows only the oldest log version, in which input is not encrypted.
func TestANodeThatIsBehindEncryptsInput(t *testing.T) {
	for name, member := range map[string]string{
		"stdin": `"confidential"`, "files": `[{"path":"/a","content":"confidential"}]`, "files_tar": `"confidential"`,
	} {
		t.Run(name, func(t *testing.T) {
			w := apitest.NewWorld(t, apitest.BeforeUpgrade)
			w.OnSync = func() { w.Apply(state.UseLogVersion{LogVersion: version.Log}) }
			id := w.Submitted(`{"image":"a:1","` + name + `":` + member + `}`)
			if sealed := w.Snapshot().Task(id).Spec.Secrets; !bytes.Contains(sealed, []byte(hex.EncodeToString([]byte("confidential")))) {
				t.Errorf("got the secrets %q, want the input among them", sealed)
			}
		})
	}
}

func TestBadMembersAboutImagesAndTarsAreRefused(t *testing.T) {
	w := apitest.NewWorld(t)
	for members, pointer := range map[string]string{
		`"pull":"Always"`:                                   "/pull",
		`"files_tar":"t","await_files":true`:                "/files_tar",
		`"files_tar":""`:                                    "/files_tar",
		`"files_tar":{"encoding":"base64","data":"*"}`:      "/files_tar/data",
		`"files_digest":"` + strings.Repeat("d", 129) + `"`: "/files_digest",
		`"files_digest":"a\nb"`:                             "/files_digest",
		`"files_digest":"ä"`:                                "/files_digest",
	} {
		p := w.Problem(w.Do(http.MethodPost, "/v2/tasks", `{"image":"a:1",`+members+`}`), http.StatusBadRequest, api.CodeInvalidTask)
		if len(p.Errors) != 1 || p.Errors[0].Pointer != pointer {
			t.Errorf("%s: got %+v, want one fault at %s", members, p.Errors, pointer)
		}
	}
}

func TestADigestStandsForTheFilesOfARepeatedRequest(t *testing.T) {
	w := apitest.NewWorld(t)
	for name, tt := range map[string]struct {
		first, second string
		same          bool
	}{
		"another tar":                  {`"files_tar":"1"`, `"files_tar":"2"`, false},
		"an empty digest":              {`"files_tar":"1","files_digest":""`, `"files_tar":"2","files_digest":""`, false},
		"the same digest":              {`"files_tar":"1","files_digest":"d"`, `"files_digest":"d","files_tar":"2"`, true},
		"the same digest, another way": {`"files_tar":"1","files_digest":"d"`, `"await_files":true,"files_digest":"d"`, true},
		"another digest":               {`"await_files":true,"files_digest":"d"`, `"await_files":true,"files_digest":"e"`, false},
		"other listed files":           {`"files_tar":"1","files_digest":"d"`, `"files_tar":"1","files_digest":"d","files":[{"path":"/a","content":""}]`, false},
	} {
		first := w.Task(w.Do(http.MethodPost, "/v2/tasks", `{"image":"a:1",`+tt.first+`}`, api.HeaderIdempotencyKey, name))
		a := w.Do(http.MethodPost, "/v2/tasks", `{"image":"a:1",`+tt.second+`}`, api.HeaderIdempotencyKey, name)
		if tt.same && (a.Status != http.StatusAccepted || w.Task(a).ID != first.ID) || !tt.same && a.Status != http.StatusConflict {
			t.Errorf("%s: got %d %s, want the same task: %v", name, a.Status, a.Body, tt.same)
		}
	}
}
