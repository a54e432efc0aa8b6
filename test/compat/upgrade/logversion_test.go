//go:build full

package upgrade

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"testing"

	"ecs/proto/api"
)

// newMember is a member of a task that the log may hold only from some log version on.
type newMember struct {
	name       string
	logVersion uint32
	request    api.TaskRequest // its program prints name
}

// membersSince returns the members that log versions up to the given one don't have.
func membersSince(t *testing.T, logVersion uint32) (later []newMember) {
	t.Helper()
	var files bytes.Buffer
	w := tar.NewWriter(&files)
	err := w.WriteHeader(&tar.Header{Name: "tmp/sent", Mode: 0o644, Size: int64(len("files_tar"))})
	_, errContent := io.WriteString(w, "files_tar")
	if err := errors.Join(err, errContent, w.Close()); err != nil {
		t.Fatal(err)
	}
	for _, m := range []newMember{
		{"pull", 7, api.TaskRequest{Image: image, Command: []string{"printf", "pull"}, Pull: api.PullNever}},
		{"files_tar", 7, api.TaskRequest{Image: image, Command: []string{"cat", "/tmp/sent"}, FilesTar: new(api.NewContent(files.Bytes()))}},
	} {
		if m.logVersion > logVersion {
			later = append(later, m)
		}
	}
	return later
}

// refuses checks that no control node accepts these members before the upgrade is finalized.
func (c *cluster) refuses(t *testing.T, members []newMember) {
	t.Helper()
	for _, m := range members {
		for _, n := range c.controls() {
			task, err := submit(life, n, "new-"+m.name, m.request)
			if p := new(api.Problem); !errors.As(err, &p) || p.Code != api.CodeUpgrade {
				t.Errorf("%s at %s before the upgrade is finalized: got task %+v, %v, want the refusal %s", m.name, n.Name, task, err, api.CodeUpgrade)
			}
		}
	}
}

// runs checks that the same requests work once it is finalized.
func (c *cluster) runs(t *testing.T, members []newMember) {
	t.Helper()
	ctx, cancel := context.WithTimeout(life, stepWithin)
	defer cancel()
	client, err := c.Client()
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for _, m := range members {
		task, err := client.Submit(ctx, m.request, api.SubmitOptions{Key: "new-" + m.name})
		if err == nil {
			task, err = client.Wait(ctx, task.ID)
		}
		if err != nil || task.Stdout == nil || task.Stdout.Data != m.name {
			t.Errorf("%s after the upgrade is finalized: got task %+v, %v, want the output %q", m.name, task, err, m.name)
		}
	}
}
