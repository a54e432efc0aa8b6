//go:build engine || full

package integration

import (
	"archive/tar"
	"bytes"
	"errors"
	"strings"
	"testing"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// TestItemsGetWhatTheirBatchShares gives a batch everything that is stored once for all items.
func TestItemsGetWhatTheirBatchShares(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	client := c.Client(t)
	var files bytes.Buffer
	w := tar.NewWriter(&files)
	err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: "large", Mode: 0o644, Size: 3 << 20})
	if _, failed := w.Write(make([]byte, 3<<20)); errors.Join(err, failed, w.Close()) != nil {
		t.Fatal(err, failed)
	}
	task := api.TaskRequest{Image: harness.Busybox, Command: []string{"sh", "-c", `echo "$1" $(wc -c </large) $(cat /small -) $A $SECRET $ECS_ITEM_INDEX/$ECS_ITEM_COUNT; exit $2`, "sh"},
		Env: []string{"A=shared"}, SecretEnv: []string{"SECRET=hidden"}, Stdin: &api.Content{Data: "input"},
		Files: []api.File{{Path: "/small", Content: api.Content{Data: "file "}}}, FilesTar: new(api.NewContent(files.Bytes()))}
	b, err := client.SubmitBatch(t.Context(), api.BatchRequest{Task: task}, []api.BatchItem{
		{Args: []string{"$(id) ä", "0"}},
		{Args: []string{"second", "3"}, Env: []string{"A=own"}, Stdin: &api.Content{Data: "other"}},
	}, "")
	want := []string{"$(id) ä 3145728 file input shared hidden 0/2", "second 3145728 file other own hidden 1/2"}
	for results := 2; results > 0; results-- {
		if results == 1 {
			b, err = client.RetryBatch(t.Context(), b.ID, "")
		}
		missing := results
		if err != nil {
			t.Fatal(err)
		}
		for r, err := range client.FollowBatch(t.Context(), b.ID, api.ResultOptions{}) {
			if err != nil {
				t.Fatal(err)
			}
			if missing--; strings.TrimSpace(r.Stdout.Data) != want[r.OriginalIndex] {
				t.Errorf("got %q, %q (%s), want %q", r.Stdout.Data, r.Stderr.Data, r.Reason, want[r.OriginalIndex])
			}
		}
		if missing != 0 {
			t.Fatalf("%d results are missing", missing)
		}
	}
}
