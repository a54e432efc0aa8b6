package tasks_test

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"ecs/control/relay"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// sender is a client that sends this text as the tar.
func sender(w *apitest.World, text string) func(id task.ID) error {
	client, err := api.New([]string{w.URL}, apitest.Alice, "a-secret")
	if err != nil {
		w.T.Fatal(err)
	}
	w.T.Cleanup(client.Close)
	return func(id task.ID) error {
		return client.SendFiles(w.T.Context(), string(id), func(to io.Writer) error {
			_, err := io.WriteString(to, text)
			return err
		})
	}
}

// TestFilesAreSent: the request waits for the task's node, and is repeated after a failure.
func TestFilesAreSent(t *testing.T) {
	w := apitest.NewWorld(t)
	var got []string
	w.Inputs.Files = func(at string, tar io.Reader) error {
		if len(got) == 0 {
			got = append(got, "not there yet")
			return relay.ErrNotReady
		}
		if len(got) == 1 {
			_, _ = io.CopyN(io.Discard, tar, 10_000)
			got = append(got, "broken")
			return errors.New("broken")
		}
		all, err := io.ReadAll(tar)
		got = append(got, at+" "+string(all))
		return err
	}
	text := strings.Repeat("files ", 200_000)
	id := w.Submitted(apitest.AwaitsFiles)
	if spec := w.Task(w.Do(http.MethodGet, "/v2/tasks/"+string(id), "")).Spec; !spec.AwaitFiles {
		t.Errorf("got %+v, want await_files", spec)
	}
	sent := make(chan error)
	go func() { sent <- sender(w, text)(id) }()
	w.Start(id)
	if err := <-sent; err != nil || !slices.Equal(got, []string{"not there yet", "broken", string(id) + "/1 " + text}) {
		t.Errorf("got %v, %.60q, want all of it at the third attempt", err, got)
	}
}

func TestRefusedFiles(t *testing.T) {
	w := apitest.NewWorld(t)
	plain, awaiting := w.Submitted(`{"image":"busybox:1"}`), w.Submitted(apitest.AwaitsFiles)
	put := func(id task.ID, header ...string) apitest.Answer {
		return w.Do(http.MethodPut, "/v2/tasks/"+string(id)+"/files", "tar", header...)
	}
	w.Problem(put(plain), http.StatusBadRequest, api.CodeBadRequest)
	w.Problem(put("none"), http.StatusNotFound, api.CodeNotFound)
	w.Problem(put(awaiting, "Authorization", apitest.Basic(apitest.Bob, "b-secret")), http.StatusNotFound, api.CodeNotFound)
	w.Problem(put(awaiting, "Content-Encoding", "gzip"), http.StatusUnsupportedMediaType, api.CodeMediaType)
	attemptID := w.Start(awaiting)
	for code, status := range map[task.Code]int{task.CodeBadRequest: 400, task.CodeStale: 409} {
		w.Inputs.Files = func(string, io.Reader) error { return &task.Error{Code: code, Message: "because"} }
		if p := w.Problem(put(awaiting), status, api.Code(code)); p.Detail != "because" {
			t.Errorf("got %+v", p)
		}
		if err := sender(w, "x")(awaiting); !errors.Is(err, &api.Problem{Code: api.Code(code)}) {
			t.Errorf("client: got %v, want %s at once", err, code)
		}
	}
	w.Inputs.Files = func(string, io.Reader) error { return relay.ErrDiskFull }
	if a := put(awaiting); w.Problem(a, http.StatusServiceUnavailable, api.CodeBusy).Detail != relay.ErrDiskFull.Error() {
		t.Errorf("got %+v, want the reason", a)
	}
	w.Finish(attemptID, apitest.Exited(0))
	w.Problem(put(awaiting), http.StatusConflict, api.CodeStale)
}

// TestErrorsOfTheSender: an error of the caller's own function ends the call, and the service
// does not take the tar for complete.
func TestErrorsOfTheSender(t *testing.T) {
	w := apitest.NewWorld(t)
	ended := make(chan error, 1)
	w.Inputs.Files = func(_ string, tar io.Reader) error {
		_, err := io.Copy(io.Discard, tar)
		ended <- err
		return err
	}
	id := w.Submitted(apitest.AwaitsFiles)
	w.Start(id)
	client, err := api.New([]string{w.URL}, apitest.Alice, "a-secret")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	gone := errors.New("a file is gone")
	err = client.SendFiles(t.Context(), string(id), func(to io.Writer) error {
		_, _ = io.WriteString(to, strings.Repeat("x", 100_000))
		return gone
	})
	if !errors.Is(err, gone) {
		t.Errorf("got %v, want the caller's error", err)
	}
	if err := <-ended; err == nil {
		t.Error("the service took the tar for complete")
	}
	// This error of archive/tar is a slice, which can't be compared.
	err = client.SendFiles(t.Context(), string(id), func(to io.Writer) error {
		_, _ = io.WriteString(to, strings.Repeat("x", 100_000))
		return tar.NewWriter(to).WriteHeader(&tar.Header{Name: "file/", Typeflag: tar.TypeReg})
	})
	if <-ended; err == nil || !strings.Contains(err.Error(), "trailing slash") {
		t.Errorf("got %v, want the caller's error", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := client.SendFiles(ctx, string(id), func(io.Writer) error { return nil }); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: got %v", err)
	}
}
