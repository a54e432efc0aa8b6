//go:build full

package system

import (
	"archive/tar"
	"bytes"
	"io"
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

// logEverything restarts all nodes with the log level debug.
func (c *cluster) logEverything(t *testing.T) {
	t.Helper()
	for _, n := range slices.Clone(c.Nodes) {
		file := filepath.Join(c.Dir, n.Name, "config.yaml")
		settings, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		louder := bytes.Replace(settings, []byte("log_level: info"), []byte("log_level: debug"), 1)
		if bytes.Equal(louder, settings) {
			t.Fatalf("%s has no log level", file)
		}
		if err := os.WriteFile(file, louder, 0o600); err != nil {
			t.Fatal(err)
		}
		harness.Signal(t, n.PID, syscall.SIGKILL)
		c.Restart(t, n)
	}
	harness.Within(t, time.Minute, "the cluster has a leader", func() bool {
		status, _, _ := c.Get(0, "/v2/nodes")
		return status == http.StatusOK
	})
	for _, agent := range c.Agents() {
		c.Back(t, agent) // the cluster lists a killed agent as ready until its lease ends
	}
	c.ready(t)
}

// TestSecretsAreNowhere hands over secrets in every way that there is, and looks for them in
// answers, in the runtime's description of the container, in logs and in all data directories.
func TestSecretsAreNowhere(t *testing.T) {
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a")
	c.logEverything(t)
	all := canary.Set{}
	for _, way := range []string{"secret_env", "registry_auth", "stdin", "files", "sent files"} {
		all[way] = canary.New()
	}
	open := canary.Set{"env": canary.New()} // it is no secret
	client := c.Client(t)
	stdin := api.NewContent([]byte(all["stdin"]))
	task := c.Start(t, 0, api.TaskRequest{Image: harness.Busybox, Retention: api.Duration(time.Second),
		Command: harness.Sh(`read line; [ "$line$SECRET$(cat /given /sent)" ] && wc -c /given /sent && exec sleep 1h`),
		Env:     []string{"OPEN=" + open["env"]}, SecretEnv: []string{"SECRET=" + all["secret_env"]}, RegistryAuth: &api.RegistryAuth{Username: "u", Password: all["registry_auth"]},
		Stdin: &stdin, Files: []api.File{{Path: "/given", Content: api.NewContent([]byte(all["files"]))}}, AwaitFiles: true})
	err := client.SendFiles(t.Context(), task.ID, func(w io.Writer) error {
		to, text := tar.NewWriter(w), all["sent files"]
		if err := to.WriteHeader(&tar.Header{Name: "sent", Mode: 0o600, Size: int64(len(text))}); err != nil {
			return err
		}
		if _, err := io.WriteString(to, text); err != nil {
			return err
		}
		return to.Close()
	})
	if err != nil {
		t.Fatal(err)
	}
	harness.Within(t, time.Minute, "the program runs", func() bool { return c.Task(0, task.ID).State == api.StateRunning })

	look := func(when string) {
		t.Helper()
		for _, path := range []string{"/v2/tasks/" + task.ID, "/v2/tasks", "/v2/tasks/" + task.ID + "/output"} {
			_, _, body := c.Get(0, path)
			if ways := all.Found(body); len(ways) > 0 {
				t.Errorf("%s, the answer to %s contains %s", when, path, strings.Join(ways, ", "))
			}
		}
		// docs/operate/security.md says that the object store has uploaded files as they are.
		uploaded := regexp.MustCompile(`/objects/.*/files-[^/]* contains sent files$`)
		if places := slices.DeleteFunc(all.InFiles(t, c.Dir), uploaded.MatchString); len(places) > 0 {
			t.Errorf("%s:\n%s", when, strings.Join(places, "\n"))
		}
		if len(open.InFiles(t, c.Dir)) == 0 {
			t.Errorf("%s: an ordinary variable is not found either, want it in the Raft log", when)
		}
	}
	look("while it runs")
	described := c.Description(t, c.ContainerID(t, task.ID))
	if !bytes.Contains(described, []byte(task.ID)) {
		t.Fatalf("got %.200s, want the description of the task's container", described)
	}
	if ways := all.Found(described); len(ways) > 0 {
		t.Errorf("the description of the container shows %s", strings.Join(ways, ", "))
	}

	if status, _, body := c.Call(0, http.MethodPost, "/v2/tasks/"+task.ID+"/cancel", nil); status >= 300 {
		t.Fatalf("cancel: got %d %s", status, body)
	}
	harness.Within(t, time.Minute, "the task is deleted", func() bool {
		status, _, _ := c.Get(0, "/v2/tasks/"+task.ID)
		return status == http.StatusNotFound
	})
	look("after the end")
}
