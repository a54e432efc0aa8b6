//go:build full

package system

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

func tarOfOneFile(name, text string) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	w.WriteHeader(&tar.Header{Name: name, Mode: 0o444, Size: int64(len(text))})
	io.WriteString(w, text)
	w.Close()
	return b.Bytes()
}

// A faulty script is mended in a retry, whose items still have their own files and no others.
func TestItemsHaveTheirOwnFilesInARetryWithAnotherScript(t *testing.T) {
	c, _ := harness.OwnWithStore(t, "--controls", "1", "--agents", "1")
	client := c.Client(t)
	tars := [][]byte{tarOfOneFile("in/large", strings.Repeat("x", 9<<20)), nil, []byte("no tar"), tarOfOneFile("in/small", "abc")}
	task := api.TaskRequest{Image: harness.Busybox, User: "1000", Command: []string{"sh", "/job"},
		Files: []api.File{{Path: "/job", Content: api.Content{Data: "echo faulty; exit 1"}}}}
	b, err := client.SubmitBatch(t.Context(), api.BatchRequest{Task: task, ItemFiles: true}, make([]api.BatchItem, len(tars)), "")
	if err == nil {
		err = client.SendItemFiles(t.Context(), b.ID, 0, len(tars), func(index int, to io.Writer) error {
			_, err := to.Write(tars[index])
			return err
		})
	}
	check := func(want ...string) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		got := make([]string, len(want))
		for r, err := range client.FollowBatch(t.Context(), b.ID, api.ResultOptions{}) {
			if err != nil {
				t.Fatal(err)
			}
			got[r.OriginalIndex] = fmt.Sprintf("%s: %s%s", r.Outcome, r.Reason, r.Stdout.Data)
		}
		for i := range want {
			if !strings.HasPrefix(got[i], want[i]) {
				t.Errorf("item %d: got %q, want %q", i, got[i], want[i])
			}
		}
	}
	const refused = "start_failed: the item could not start because its files were refused"
	check("exited: faulty", "exited: faulty", refused, "exited: faulty")
	mended := api.NewContent(tarOfOneFile("job", "wc -c /in/*; echo end"))
	b, err = client.RetryBatchWith(t.Context(), b.ID, api.BatchRetry{FilesTar: &mended}, "")
	check("exited: 9437184 /in/large\nend", "exited: end", refused, "exited: 3 /in/small\nend")
}
