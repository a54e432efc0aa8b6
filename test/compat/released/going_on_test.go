//go:build full

package released

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/images"
)

// checkTasks checks every task with all fields. Unfinished ones may have changed.
func (c *revived) checkTasks(ctx context.Context, t *testing.T) {
	t.Helper()
	var want []map[string]any
	if err := json.Unmarshal(moved(c.from.read(t, "tasks.json"), c.by), &want); err != nil {
		t.Fatal(err)
	}
	page, err := c.client.List(ctx, api.ListOptions{Limit: 1000, Owner: "*"})
	if err != nil || len(page.Tasks) != len(want) {
		t.Fatalf("got %d tasks, want %d: %v", len(page.Tasks), len(want), err)
	}
	for i, task := range want {
		if task["state"] != api.StateFinished {
			for _, field := range []string{"state", "node", "node_name", "zone", "attempts", "waiting_because", "queue_position"} {
				delete(task, field)
			}
		}
		if key := task["idempotency_key"]; key == hostsSandbox || key == savedSandbox { // it is paused once its loss is noticed
			delete(task, "deadline")
			delete(task, "image_digest")
		}
		if task["stored"] == false { // see checkCopied
			delete(task, "stored")
			delete(task, "not_stored_because")
		}
		for _, fault := range lost(fmt.Sprint(task["id"]), task, asJSON(t, page.Tasks[i])) {
			t.Error(fault)
		}
	}
}

// moved adds a duration to every time in a JSON text.
func moved(text []byte, by time.Duration) []byte {
	return moment.ReplaceAllFunc(text, func(quoted []byte) []byte {
		quoted, _ = parseMoment(quoted).Add(by).MarshalJSON()
		return quoted
	})
}

// checkKeys repeats every request with its idempotency key, like a client that did not
// receive the answer.
func (c *revived) checkKeys(ctx context.Context, t *testing.T) {
	t.Helper()
	ids := make(map[string]string)
	for _, task := range readJSON[[]api.Task](t, c.from, "tasks.json") {
		ids[task.IdempotencyKey] = task.ID
	}
	for key, body := range readJSON[map[string]json.RawMessage](t, c.from, "requests.json") {
		c.repeat(ctx, t, "/v2/tasks", "application/json", key, body, ids[key])
	}
}

// repeat submits a task or a batch again, and expects the id that the release gave it.
func (c *revived) repeat(ctx context.Context, t *testing.T, path, mediaType, key string, body []byte, id string) {
	t.Helper()
	status, answer := c.request(ctx, t, http.MethodPost, path, body, http.Header{"Content-Type": {mediaType}, "Idempotency-Key": {key}})
	var got struct{ ID string }
	if json.Unmarshal(answer, &got) != nil || id == "" || got.ID != id {
		t.Errorf("key %s: got %d %s, want the id %q", key, status, answer, id)
	}
}

// request sends exactly these bytes, which the Go client of this version might encode differently.
func (c *revived) request(ctx context.Context, t *testing.T, method, path string, body []byte, header http.Header) (status int, answer []byte) {
	t.Helper()
	r, err := http.NewRequestWithContext(ctx, method, c.endpoint+path, bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header, r.Host = header, header.Get("Host")
	if r.Host == "" { // the visitor of a port has no key
		r.SetBasicAuth(c.Key, c.Secret)
	}
	resp, err := c.http.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if answer, err = io.ReadAll(resp.Body); err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, answer
}

// checkCopied waits until the object store has the results that the release had to leave on an agent.
func (c *revived) checkCopied(ctx context.Context, t *testing.T) {
	t.Helper()
	for _, task := range readJSON[[]api.Task](t, c.from, "tasks.json") {
		if task.Stored == nil {
			continue
		}
		until(ctx, t, func() string {
			if now, err := c.client.Get(ctx, task.ID); err != nil || now.Stored == nil || !*now.Stored {
				return fmt.Sprintf("the result of %s is not in the object store: %v", task.IdempotencyKey, err)
			}
			return ""
		})
	}
}

// checkOutput reads all output, from the replicated state, the agents and the object store.
func (c *revived) checkOutput(ctx context.Context, t *testing.T) {
	t.Helper()
	check := func(what string, r io.ReadCloser, err error, sum string) {
		t.Helper()
		if err != nil {
			t.Errorf("%s: %v", what, err)
			return
		}
		checkContent(t, what, r, sum)
	}
	for _, task := range readJSON[[]api.Task](t, c.from, "tasks.json") {
		for name, stream := range map[string]*api.Stream{api.Stdout: task.Stdout, api.Stderr: task.Stderr} {
			if stream != nil {
				r, err := c.client.Output(ctx, task.ID, name, api.OutputOptions{Partial: true})
				check(name+" of "+task.IdempotencyKey, r, err, stream.SHA256)
			}
		}
		if task.Outputs != nil {
			var archive bytes.Buffer
			err := c.client.Download(ctx, &archive, &task, api.OutputsTar, api.DownloadOptions{Partial: true})
			check("files of "+task.IdempotencyKey, io.NopCloser(&archive), err, task.Outputs.SHA256)
		}
	}
}

// checkUnfinished waits until the unfinished tasks of the killed cluster have changed:
// those that were running were lost, and run again if they may; those that were waiting
// run if there is capacity. Then it cancels all of them but those that later checks use.
func (c *revived) checkUnfinished(ctx context.Context, t *testing.T) {
	t.Helper()
	want := make(map[string]string) // outcomes by task
	ran := 0
	for _, task := range readJSON[[]api.Task](t, c.from, "tasks.json") {
		switch {
		case task.State == api.StateFinished, task.Spec.Labels[printsLabel] != "", task.Paused != nil:
			continue
		case task.IdempotencyKey == hostsSandbox, task.IdempotencyKey == savedSandbox:
			continue
		case c.from.inPausedBatch(t, task):
			continue
		case task.Spec.Delivery == "at_most_once":
			want[task.ID] = "node_lost"
		default:
			want[task.ID] = "cancelled"
			ran += len(task.Attempts)
		}
	}
	until(ctx, t, func() string {
		again := 0
		for id, outcome := range want {
			task, err := c.client.Get(ctx, id)
			switch {
			case err != nil:
				return err.Error()
			case outcome == "node_lost" && task.Outcome != outcome:
				if task.Finished() {
					t.Fatalf("%s ended as %s (%s), want %s", id, task.Outcome, task.Reason, outcome)
				}
				return fmt.Sprintf("%s is %s, although it was lost and may run only once", id, task.State)
			case len(task.Attempts) > 1 && task.State == api.StateRunning:
				again++
			}
		}
		if again < ran {
			return fmt.Sprintf("%d tasks are running again, want %d", again, ran)
		}
		return ""
	})
	for id, outcome := range want {
		if _, err := c.client.Cancel(ctx, id); err != nil && outcome == "cancelled" {
			t.Error(err)
		}
	}
	for id, outcome := range want {
		if task, err := c.client.Wait(ctx, id); err != nil || task.Outcome != outcome {
			t.Errorf("%s: got %+v %v, want outcome %s", id, task, err, outcome)
		}
	}
}

// printsLabel is the label of a waiting task that says what its program must print.
const printsLabel = "prints"

// checkWaiting checks that tasks which the release accepted run with the input that it has
// encrypted, or with files that are sent now.
func (c *revived) checkWaiting(ctx context.Context, t *testing.T) {
	t.Helper()
	for _, task := range readJSON[[]api.Task](t, c.from, "tasks.json") {
		want := task.Spec.Labels[printsLabel]
		if want == "" {
			continue
		}
		if task.Spec.AwaitFiles {
			c.sendFile(ctx, t, task.ID, want)
		}
		ended, err := c.client.Wait(ctx, task.ID)
		if err != nil || ended.Stdout == nil || ended.Stdout.Data != want {
			t.Errorf("%s: got %s %v, want the output %q", task.IdempotencyKey, asJSON(t, ended), err, want)
		}
	}
}

// sendFile sends a file for /tmp that contains its own name.
func (c *revived) sendFile(ctx context.Context, t *testing.T, id, name string) {
	t.Helper()
	err := c.client.SendFiles(ctx, id, func(w io.Writer) error {
		files := tar.NewWriter(w)
		err := files.WriteHeader(&tar.Header{Name: "tmp/" + name, Mode: 0o644, Size: int64(len(name))})
		_, errContent := io.WriteString(files, name)
		return errors.Join(err, errContent, files.Close())
	})
	if err != nil {
		t.Errorf("send files to %s: %v", id, err)
	}
}

// installContexts puts the contextsFile where ecsctl reads it, and returns its path.
func (r release) installContexts(t *testing.T) string {
	t.Helper()
	path := filepath.Join(os.Getenv("XDG_CONFIG_HOME"), "ecs", contextsFile)
	if err := os.Mkdir(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, r.read(t, contextsFile), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// checkContexts uses the saved contexts. Their keys must have the same roles, team and ceilings
// as in the release.
func (c *revived) checkContexts(t *testing.T) {
	t.Helper()
	c.checkCommands(t, []command{
		{"keys ls", false, "crawler"}, // with the current context
		{"--context colleague tasks ls --json", false, "team-running"},
		{"--context colleague nodes ls", true, "role run"},
		{"--context crawler run -d --cap-add CHOWN --network egress " + images.Demo + " true", true, "egress"},
		{"--context crawler run -d --cap-add CHOWN --timeout 2h " + images.Demo + " true", true, "1h"},
		{"--context operator nodes ls", false, "disk=ssd"},
		{"--context operator keys ls", true, "role operate"},
		{"--context saver cluster snapshot " + filepath.Join(t.TempDir(), "snapshot"), false, "snapshot"},
		{"--context saver tasks ls", true, "role backup"},
		{"--context revoked tasks ls", true, "secret"},
	})
}

// command is a call of ecsctl with its expected result.
type command struct {
	args    string
	refused bool
	want    string // in what ecsctl prints
}

func (c *revived) checkCommands(t *testing.T, commands []command) {
	t.Helper()
	for _, tt := range commands {
		if out, err := c.try(strings.Fields(tt.args)...); (err != nil) != tt.refused || !strings.Contains(out, tt.want) {
			t.Errorf("ecsctl %s: got %v and %q, want %q in it, and a refusal: %t", tt.args, err, out, tt.want, tt.refused)
		}
	}
}

// contextsFile is the file in which the release's ecsctl saved a context for each key.
const contextsFile = "contexts.yaml"
