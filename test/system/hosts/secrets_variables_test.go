//go:build full

package hosts

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// printNumber is a script that prints the number of PASSWORD's value.
const printNumber = "echo ${PASSWORD##*-}"

func variables(t *testing.T, v vault) {
	client := v.Client(t)
	var number atomic.Int64
	number.Store(1)
	v.in.Mux.HandleFunc("/rotate", func(http.ResponseWriter, *http.Request) {
		if _, err := client.SetSecret(t.Context(), "PASSWORD", v.request("PASSWORD", int(number.Add(1)))); err != nil {
			t.Error(err)
		}
	})
	const rotate = "; wget -qO- http://site.test/rotate"
	r := api.TaskRequest{Image: harness.Busybox, Isolation: isolation, AllowHosts: []string{"site.test"}, Secrets: []string{"PASSWORD", "RENAMED=PASSWORD"}}

	r.Command = harness.Sh(`printf %s "$RENAMED" | wc -c; ` + printNumber)
	if got, want := v.Run(t, 0, r), fmt.Sprintf("%d\n1\n", len(v.request("PASSWORD", 1).Value)); string(harness.Content(t, got.Stdout)) != want {
		t.Errorf("a task: got %+v %s, want %q", got.Stdout, got.Reason, want)
	}

	r.Command = harness.Sh(printNumber + rotate)
	batch, err := client.SubmitBatch(t.Context(), api.BatchRequest{Task: r, Parallel: 1}, make([]api.BatchItem, 2), "")
	must(t, err)
	printed := ""
	for result, err := range client.FollowBatch(t.Context(), batch.ID, api.ResultOptions{}) {
		must(t, err)
		printed += string(harness.Content(t, result.Stdout))
	}
	if printed != "1\n2\n" {
		t.Errorf("the items of a batch: got %q, want 1 and 2", printed)
	}

	r.Command, r.Retry = harness.Sh(printNumber+rotate+`; [ ${PASSWORD##*-} = 4 ]`), api.Retry{Program: 1, Backoff: api.Duration(100 * time.Millisecond)}
	if got := v.Run(t, 0, r); harness.CodeOf(got) != "0" || len(got.Attempts) != 2 {
		t.Errorf("a retry: got %s with %+v after %d attempts, want 4 in the second", harness.CodeOf(got), got.Stdout, len(got.Attempts))
	}
}

func resumeWithAVariable(t *testing.T, v vault) {
	b := v.openBare(t, api.TaskRequest{Secrets: []string{"PASSWORD"}})
	b.prints(t, "^1\n$", "echo kept >/work; "+printNumber)
	v.set(t, 2, "PASSWORD")
	b.pauseAndResume(t)
	b.prints(t, "^2\n$", printNumber)

	_, err := b.Pause(t.Context())
	must(t, err)
	must(t, v.Client(t).RemoveSecret(t.Context(), "PASSWORD", ""))
	_, err = b.Resume(t.Context(), 0)
	isRefused(t, err, api.CodeNoSecret, "ecsctl secrets set PASSWORD")
	v.set(t, 3, "PASSWORD")
	_, err = b.Resume(t.Context(), 0)
	must(t, err)
	b.prints(t, "^kept\n3\n$", "cat /work; "+printNumber)
}

func otherTeam(t *testing.T, v vault) {
	red := v.openBare(t, withTokens(apiHost))
	red.prints(t, withToken, "curl -sS $WHO")
	listed, err := v.Client(t).Secrets(t.Context(), "")
	if err != nil || len(listed.Secrets) != 3 {
		t.Fatalf("got %+v, %v, want the team's three secrets", listed, err)
	}
	owner := listed.Secrets[0].Owner

	blue := v
	blue.stage = v.admin.withNewKey(t, "--team blue")
	client := blue.Client(t)
	for _, of := range []string{"", owner, "*"} {
		if got, err := client.Secrets(t.Context(), of); err == nil && len(got.Secrets) > 0 {
			t.Errorf("the secrets of %q: another team got %+v", of, got)
		}
		if client.RemoveSecret(t.Context(), "TOKEN", of) == nil {
			t.Errorf("the secrets of %q: another team has removed one", of)
		}
	}
	for _, name := range []string{"PASSWORD", "TOKEN"} {
		_, err := client.OpenSandbox(t.Context(), api.TaskRequest{Image: harness.Busybox, Secrets: []string{name}, AllowHosts: []string{apiHost}})
		isRefused(t, err, api.CodeNoSecret, name)
	}
	// A task that does not name the secret has no header, whatever its team is.
	for _, team := range []vault{v, blue} {
		team.openBare(t, api.TaskRequest{AllowHosts: []string{apiHost}}).prints(t, anonymous, "curl -sSk $WHO")
	}
	blue.set(t, 7, "TOKEN", "LOGIN")
	blue.openBare(t, withTokens(apiHost)).prints(t, "^token 7 ", "curl -sS $WHO")
	red.prints(t, withToken, "curl -sS $WHO")
}

func audit(t *testing.T, v vault) {
	client := v.Client(t)
	for _, r := range []api.SecretRequest{v.request("TOKEN", 1), {Value: v.request("TOKEN", 2).Value}} {
		_, err := client.SetSecret(t.Context(), "AUDITED", r)
		must(t, err)
	}
	v.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Command: []string{"true"}, Isolation: isolation, Secrets: []string{"AUDITED"}, AllowHosts: []string{apiHost}})
	must(t, client.RemoveSecret(t.Context(), "AUDITED", ""))
	var got []string
	var used bool
	harness.Within(t, 30*time.Second, "the audit log has the task and three changes", func() bool {
		text, err := os.ReadFile(v.auditLog())
		must(t, err)
		got = nil
		for line := range bytes.Lines(text[:bytes.LastIndexByte(text, '\n')+1]) {
			r := harness.DecodeJSON[struct {
				Who, Method string
				Secret      string   `json:"secret_name"`
				Used        []string `json:"secret_names"`
				Version     int      `json:"secret_version"`
				Hosts       []string `json:"secret_hosts"`
			}](t, line)
			if r.Who == v.Key && r.Secret == "AUDITED" {
				got = append(got, fmt.Sprintf("%s of version %d with %d hosts", r.Method, r.Version, len(r.Hosts)))
			}
			used = used || r.Who == v.Key && slices.Contains(r.Used, "AUDITED")
		}
		return used && len(got) >= 3
	})
	if want := []string{"PUT of version 1 with 3 hosts", "PUT of version 2 with 3 hosts", "DELETE of version 0 with 0 hosts"}; !slices.Equal(got, want) {
		t.Errorf("got the records %q, want %q", got, want)
	}
}
