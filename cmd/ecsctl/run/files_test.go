package run

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/cmd/ecsctl/internal/pack"
	"ecs/proto/api"
)

// project makes a directory with what a request can't hold, and too much of it.
func project(t *testing.T) (dir string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "project")
	err := errors.Join(os.MkdirAll(dir+"/.git/refs", 0o755), os.Mkdir(dir+"/build", 0o700),
		os.WriteFile(dir+"/.git/pack", make([]byte, 300<<10), 0o444), os.WriteFile(dir+"/run.sh", []byte("echo"), 0o755),
		os.Symlink("../run.sh", dir+"/build/link"), os.Symlink("/nowhere", dir+"/dangling"), syscall.Mkfifo(dir+"/pipe", 0o600))
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestRunSendsWhatTheRequestCantHold(t *testing.T) {
	src := project(t)
	want := []string{"src/ 5755 0", "src/.git/ 5755 0", "src/.git/pack 0444 307200", "src/.git/refs/ 5755 0", "src/build/ 5700 0",
		"src/build/link 2777 0 ../run.sh", "src/dangling 2777 0 /nowhere", "src/run.sh 0755 4", "etc/x 0600 4"}
	for _, how := range []string{"--rm", "-d"} {
		s := clitest.NewService(t)
		s.Hold = make(chan struct{})
		i := invoke(s)
		if status := i.Run([]string{"run", how, "--file", src + ":/src", "--file", src + "/run.sh:/etc/x:600", "busybox"}); status != 0 {
			t.Errorf("%s: got status %d, %s", how, status, i.Err)
		}
		if len(s.Submitted) != 1 || !s.Submitted[0].AwaitFiles || s.Submitted[0].Files != nil || len(s.Sent) != 1 {
			t.Fatalf("%s: got %+v and %d tars, want a task that waits for one", how, s.Submitted, len(s.Sent))
		}
		if got := clitest.Entries(t, s.Sent[0]); !slices.Equal(got, want) {
			t.Errorf("%s: got  %q\nwant %q", how, got, want)
		}
		if got := i.Err.String(); !strings.Contains(got, "pipe") || !strings.Contains(got, "dangling -> /nowhere (--follow-links") || strings.Count(got, "\n") != 2 {
			t.Errorf("%s: got %q, want the pipe and the link named", how, got)
		}
		retries := s.Submitted[0].Retry.Infrastructure
		if detached := how == "-d"; detached != (i.Out.String() == "t1\n") || detached != (retries != nil && *retries == 0) {
			t.Errorf("%s: got %q and retries %v", how, i.Out, retries)
		}
	}
}

// withStore returns the address of a service whose cluster has an object store. The running task has
// files_stored as given.
func withStore(t *testing.T, s *clitest.Service, stored bool) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.Method + " " + r.URL.Path {
		case "GET /v2/store":
			json.NewEncoder(w).Encode(api.ObjectStore{Enabled: true})
		case "GET /v2/tasks/t1":
			json.NewEncoder(w).Encode(api.Task{ID: "t1", State: api.StateRunning, FilesStored: stored})
		default:
			s.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestWithAStoreADetachedTaskKeepsItsRetries(t *testing.T) {
	for _, stored := range []bool{true, false} {
		s := clitest.NewService(t)
		i := invoke(s, "ECS_ENDPOINT="+withStore(t, s, stored))
		if status := i.Run([]string{"run", "-d", "--retry-program", "2", "--file", project(t) + ":/x", "busybox"}); status != 0 || len(s.Sent) != 1 {
			t.Fatalf("stored %v: got status %d, %s, and %d tars", stored, status, i.Err, len(s.Sent))
		}
		if r := s.Submitted[0].Retry; r.Infrastructure != nil || strings.Contains(i.Err.String(), "could not keep them") == stored {
			t.Errorf("stored %v: got %+v and %q", stored, r, i.Err)
		}
	}
}

func TestStoredFilesAreNotSentAgain(t *testing.T) {
	for _, stored := range []bool{true, false} {
		s := clitest.NewService(t)
		i := invoke(s, "ECS_ENDPOINT="+withStore(t, s, stored))
		client, err := i.Target.Client()
		if err != nil {
			t.Fatal(err)
		}
		if got := newSession(i.Console, client, false).clusterSends(t.Context(), "t1"); got != stored {
			t.Errorf("stored %v: got %v", stored, got)
		}
		client.Close()
	}
}

// sentInRequest returns the tar that a request has.
func sentInRequest(t *testing.T, r api.TaskRequest) []byte {
	t.Helper()
	if r.FilesTar == nil || r.AwaitFiles {
		t.Fatalf("got %+v, want the files in the request", r)
	}
	in, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, strings.NewReader(r.FilesTar.Data)))
	if err != nil {
		t.Fatal(err)
	}
	plain, err := io.ReadAll(in)
	if err != nil {
		t.Fatal(err)
	}
	return plain
}

// A detached task with few files needs this command no longer, so it keeps its retries.
func TestSmallFilesTravelInTheRequest(t *testing.T) {
	src := project(t)
	s := clitest.NewService(t)
	i := invoke(s)
	if status := i.Run([]string{"run", "-d", "--retry-program", "2", "--file", src + "/run.sh:/b", "busybox"}); status != 0 || len(s.Sent) != 0 {
		t.Fatalf("got status %d, %s", status, i.Err)
	}
	r := s.Submitted[0]
	if got := clitest.Entries(t, sentInRequest(t, r)); !slices.Equal(got, []string{"b 0755 4"}) || r.Retry.Infrastructure != nil {
		t.Errorf("got %q and %+v", got, r.Retry)
	}
}

// Whether the files fit depends on the rest of the request.
func TestRequestsWithFilesAreNeverTooLarge(t *testing.T) {
	name := filepath.Join(t.TempDir(), "random")
	content := make([]byte, 150<<10)
	rand.Read(content)
	if err := os.WriteFile(name, content, 0o644); err != nil {
		t.Fatal(err)
	}
	for variable, later := range map[string]bool{"A=b": false, "A=" + strings.Repeat("b", 100<<10): true} {
		s := clitest.NewService(t)
		i := invoke(s)
		if status := i.Run([]string{"run", "-d", "-e", variable, "--file", name + ":/x", "busybox"}); status != 0 || s.Submitted[0].AwaitFiles != later || (len(s.Sent) == 1) != later {
			t.Errorf("with a variable of %d bytes: got status %d, %s, and %d tars after the request", len(variable), status, i.Err, len(s.Sent))
		}
	}
}

func TestFilesForAClusterWhoseUpgradeIsNotFinished(t *testing.T) {
	for name, refusal := range map[string]api.Problem{
		"old rules":           {Status: http.StatusConflict, Code: api.CodeUpgrade},
		"an old control node": {Status: http.StatusBadRequest, Code: api.CodeInvalidTask, Errors: []api.Fault{{Pointer: "/files_tar"}}},
	} {
		s := clitest.NewService(t)
		old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			if r.Body = io.NopCloser(bytes.NewReader(body)); !bytes.Contains(body, []byte(`"files_tar"`)) {
				s.ServeHTTP(w, r)
				return
			}
			w.Header().Set("Content-Type", api.ProblemType)
			w.WriteHeader(refusal.Status)
			json.NewEncoder(w).Encode(refusal)
		}))
		defer old.Close()
		i := invoke(s, "ECS_ENDPOINT="+old.URL)
		if status := i.Run([]string{"run", "-d", "--file", project(t) + "/run.sh:/x", "busybox"}); status != 0 || len(s.Sent) != 1 {
			t.Errorf("%s: got status %d, %s, and %d tars after the request", name, status, i.Err, len(s.Sent))
		}
	}
}

func TestADetachedTaskThatEndsWithoutItsFiles(t *testing.T) {
	s := clitest.NewService(t)
	s.State, s.Task = api.StateFinished, clitest.FinishedTask(api.OutcomeStartFailed, 0)
	i := invoke(s)
	if status := i.Run([]string{"run", "-d", "--file", project(t) + ":/x", "busybox"}); status != cli.ExitService || !strings.Contains(i.Err.String(), "start_failed") {
		t.Errorf("got status %d, %s, want 125 and the outcome", status, i.Err)
	}
}

// TestFilesThatCantBeSent: the task is cancelled, and the reason is that of the file.
func TestFilesThatCantBeSent(t *testing.T) {
	src := project(t)
	found, err := pack.Find([]string{src + ":/src"}, false)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(src + "/run.sh"); err != nil {
		t.Fatal(err)
	}
	for _, detach := range []bool{false, true} {
		s := clitest.NewService(t)
		s.Hold = make(chan struct{})
		i := invoke(s)
		client, err := i.Target.Client()
		if err != nil {
			t.Fatal(err)
		}
		err = run(t.Context(), i.Env, client, &options{request: api.TaskRequest{Image: "busybox"}, files: fileFlags{later: found}, detach: detach})
		client.Close()
		var exit *cli.ExitError
		if !errors.As(err, &exit) || exit.Status != cli.ExitService || !errors.Is(err, os.ErrNotExist) || s.Cancelled != 1 || i.Out.String() != "" {
			t.Errorf("detach %v: got %v, %d cancellations and %q", detach, err, s.Cancelled, i.Out)
		}
	}
}

func TestFilesThatARunRefuses(t *testing.T) {
	src := project(t)
	huge := filepath.Join(t.TempDir(), "huge")
	if err := errors.Join(os.WriteFile(huge, nil, 0o600), os.Truncate(huge, api.MaxSentFiles+1)); err != nil {
		t.Fatal(err)
	}
	for want, args := range map[string][]string{
		"at most 4.0 GiB":    {"--file", huge + ":/x"},
		"not a regular file": {"--file", src + "/pipe:/x"},
		"--retry-program":    {"-d", "--retry-program", "2", "--file", src + ":/x"},
		"not one like 0644":  {"--file", src + "/run.sh:/x:9"},
		"no such file":       {"--file", src + "/none:/x"},
	} {
		s := clitest.NewService(t)
		i := invoke(s)
		began := time.Now()
		if status := i.Run(append(append([]string{"run"}, args...), "busybox")); status != cli.ExitService || !strings.Contains(i.Err.String(), want) || len(s.Submitted) > 0 {
			t.Errorf("%v: got status %d, %s, want %s", args, status, i.Err, want)
		}
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("%v: took %s", args, took)
		}
	}
}

func TestAFileInADatasetIsRefused(t *testing.T) {
	src := project(t)
	for file, refused := range map[string]bool{
		"/run.sh:/src/build/x": true, "/run.sh:/src/build": true, "/run.sh:/src/../src/build/": true, ":/src": true,
		"/run.sh:/src/builder": false, "/run.sh:/src": false,
	} {
		s := clitest.NewService(t)
		i := invoke(s)
		status := i.Run([]string{"run", "-d", "--dataset", "ref:/src/build/:ro", "--file", src + file, "busybox"})
		told := strings.Contains(i.Err.String(), "is in the data set ref")
		if told != refused || (status != 0) != refused || (len(s.Submitted) == 0) != refused {
			t.Errorf("%s: got status %d and %q, want refused=%v", file, status, i.Err, refused)
		}
	}
}
