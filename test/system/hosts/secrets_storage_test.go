//go:build full

package hosts

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/harness/canary"
	harness "ecs/test/harness/cluster"
)

func withAllSecrets() api.TaskRequest {
	return api.TaskRequest{Secrets: []string{"PASSWORD", "TOKEN", "LOGIN"}, AllowHosts: []string{"*.site.test"}}
}

// The scan has to find the variable, or it would prove nothing about the tokens.
func memory(t *testing.T, v vault) {
	b := v.openBare(t, withAllSecrets())
	b.put(t, "testdata/client.py", "/client.py")
	for _, host := range []string{apiHost, gitHost} {
		b.start(t, host[:3], fmt.Sprintf("python3 client.py until https://%s/whoami never /tmp/%[1]s", host))
		b.awaits(t, "token 1", "cat /tmp/"+host)
	}
	container := v.ContainerOf(t, b.ID())
	var found []string
	for _, pid := range append(container.Processes(), fmt.Sprint(container.Init)) {
		found = append(found, v.canaries.InMemory(t, pid)...)
	}
	if slices.Sort(found); !slices.Equal(slices.Compact(found), []string{"PASSWORD"}) {
		t.Errorf("the memory of the container has %q, want only PASSWORD", found)
	}
	if got := v.canaries.InMemory(t, fmt.Sprint(v.Agents()[0].PID)); !slices.Contains(got, "TOKEN") || !slices.Contains(got, "LOGIN") {
		t.Errorf("the memory of the agent has %q, want both tokens among them", got)
	}
}

// restore brings back the control node from a snapshot, while a sandbox keeps running.
func restore(t *testing.T, v vault) {
	b := v.openBare(t, withAllSecrets())
	b.prints(t, withToken, "curl -sS $WHO")
	control := v.Nodes[0]
	dir, snapshot := filepath.Join(v.Dir, control.Name), filepath.Join(t.TempDir(), "snapshot")
	v.admin.says(t, 0, "", "cluster snapshot", snapshot)
	settings, err := os.ReadFile(filepath.Join(dir, "config.yaml"))
	must(t, err)
	raftAddr := regexp.MustCompile(`raft_addr\D+([\d.:]+)`).FindSubmatch(settings)[1]
	harness.Signal(t, control.PID, syscall.SIGKILL)
	harness.Within(t, time.Minute, "the control node ends", func() bool { return !harness.Alive(control.PID) })
	must(t, os.Rename(filepath.Join(dir, "data"), filepath.Join(dir, "lost"))) // the step files looks at it
	v.admin.says(t, 0, "", "cluster restore --yes", snapshot, "--data-dir", filepath.Join(dir, "data"), "--cert", filepath.Join(dir, "node.crt"), "--raft-addr", string(raftAddr))
	v.Restart(t, control)
	harness.Within(t, time.Minute, "the sandbox is reachable again", func() bool {
		_, err := b.Processes(t.Context())
		return err == nil
	})

	const all = printNumber + "; curl -sS $WHO https://git.site.test/whoami"
	v.openBare(t, withAllSecrets()).prints(t, `^1\n(token 1 \S+\n){2}$`, all)
	b.prints(t, `^1\n(token 1 \S+\n){2}$`, all)
	// Any agent could claim to run the sandbox, so the restored cluster gives it no new value until it has placed it itself.
	v.set(t, 2, "PASSWORD", "TOKEN", "LOGIN")
	b.awaits(t, "pause and resume", "curl -sS $WHO")
	b.pauseAndResume(t)
	b.prints(t, `^2\n(token 2 \S+\n){2}$`, all)
}

// files looks for the values in all that the cluster has written. It has to find an ordinary variable and a file's content there.
func files(t *testing.T, v vault) {
	public := canary.Set{"variable": canary.New(), "file": canary.New()}
	r := withAllSecrets()
	r.Env = []string{"PUBLIC=" + public["variable"]}
	b := v.openBare(t, r)
	b.prints(t, `^1\n(token 1 \S+\n){2}$`, printNumber+"; curl -sS $WHO https://git.site.test/whoami")
	must(t, b.WriteFile(t.Context(), "/public", []byte(public["file"])))
	b.pauseAndResume(t)
	b.prints(t, withToken, "curl -sS $WHO")
	_, err := b.Commit(t.Context(), "committed")
	must(t, err)
	if got := v.Run(t, 0, api.TaskRequest{Image: "ecs.internal/committed", Command: []string{"env"}, Isolation: isolation}); harness.CodeOf(got) != "0" ||
		regexp.MustCompile(`PASSWORD|TOKEN|/\.ecs/|/dev/shm`).Match(harness.Content(t, got.Stdout)) {
		t.Errorf("the committed image: got %s %s and %+v, want no variable of a secret or of its authority", harness.CodeOf(got), got.Reason, got.Stdout)
	}

	out := filepath.Join(v.Dir, "copies")
	must(t, os.Mkdir(out, 0o700))
	defer os.RemoveAll(out)
	in := func(name string) string { return filepath.Join(out, name) }
	v.admin.says(t, 0, "", "cluster snapshot", in("snapshot"))
	key := regexp.MustCompile(`age1\w+`).FindString(v.admin.says(t, 0, "", "cluster backup key", in("key")))
	must(t, os.WriteFile(in("public-key"), []byte(key), 0o600))
	v.admin.says(t, 0, "", "cluster backup --public-key", in("public-key"), "--dir", in("backups"), "--data-dir", filepath.Join(v.Dir, v.Nodes[0].Name, "data"))
	v.admin.says(t, 0, "", "cluster backup open", in("backups"), "--key", in("key"), "--to", in("opened"))
	must(t, os.WriteFile(in("container"), v.Description(t, v.ContainerID(t, b.ID())), 0o600))
	for i, path := range []string{"/v2/secrets?owner=*", "/v2/tasks?owner=*", "/v2/batches?owner=*", "/v2/tasks/" + b.ID(), "/v2/tasks/" + b.ID() + "/network"} {
		status, _, body := v.admin.Get(0, path)
		if status != http.StatusOK {
			t.Errorf("%s: got %d %s", path, status, body)
		}
		must(t, os.WriteFile(in(fmt.Sprint("answer-", i)), body, 0o600))
	}

	for name, text := range v.canaries {
		public["the secret "+name] = text
	}
	places := strings.Join(public.InFiles(t, v.Dir), "\n")
	if strings.Contains(places, "the secret") {
		t.Errorf("a secret is stored in clear text:\n%s", places)
	}
	for _, want := range []string{`/c1/data/.* variable`, `/copies/snapshot .* variable`, `/copies/opened/.* variable`, `/objects/.* file`} {
		if !regexp.MustCompile(want).MatchString(places) {
			t.Errorf("the search has missed %s, and found only:\n%s", want, places)
		}
	}
}
