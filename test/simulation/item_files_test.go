package simulation_test

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"ecs/internal/objectstore/storetest"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// tarWith returns a tar in which each of the named files has the same text.
func tarWith(text string, names ...string) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, name := range names {
		w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Size: int64(len(text))})
		io.WriteString(w, text)
	}
	w.Close()
	return b.Bytes()
}

// The batch outlasts a leader and an outage of the store, and its retries find the files of their items.
func TestEachItemGetsItsOwnFiles(t *testing.T) {
	store := new(storetest.Memory)
	simulation.Bubble(t, simulation.Options{Store: store}, func(c *simulation.Cluster) {
		r := api.BatchRequest{Task: simulation.Script("cat", "/job", ";", "cat", "/in", ";", "sleep", "2s", ";", "exit"), Parallel: 2, ItemFiles: true}
		r.Task.FilesTar = new(api.NewContent(tarWith("shared ", "job", "in")))
		tars := [][]byte{tarWith("a", "in"), nil, []byte("no tar"), tarWith("b", "in"), tarWith("c", "proc/x"), tarWith("d", "in"), tarWith("e", "in")}
		want := []string{"shared a", "shared shared ", "not a complete tar", "shared b", "is in /proc", "shared d", "shared e"}
		var items []api.BatchItem
		for i := range tars {
			items = append(items, api.BatchItem{Args: []string{fmt.Sprint(i % 2)}})
		}
		b := startBatch(c, r, items)
		send := func(first, count int) {
			err := b.client.SendItemFiles(c.T.Context(), b.id, first, count, func(index int, to io.Writer) error {
				_, err := to.Write(tars[index])
				return err
			})
			if err != nil {
				c.T.Fatal(err)
			}
		}
		check := func(count int) {
			c.T.Helper()
			results := b.results()
			if len(results) != count {
				c.T.Errorf("got %d results, want %d", len(results), count)
			}
			for _, got := range results {
				if text := want[got.OriginalIndex]; got.Stdout.Data != text && (got.Outcome != api.OutcomeStartFailed || !strings.Contains(got.Reason, text)) {
					c.T.Errorf("item %d: got %s (%s) with %+v, want %q", got.OriginalIndex, got.Outcome, got.Reason, got.Stdout, text)
				}
			}
		}
		send(0, 3)
		c.Until(20*time.Second, "the first items end before the others have files", func() bool { return b.counts().Failed == 2 })
		send(2, 5)
		store.Fail(storetest.Hanging)
		leader := c.Leader()
		leader.Crash()
		leader.Restart()
		time.Sleep(80 * time.Second) // longer than an attempt waits in silence
		store.Fail(nil)
		check(len(items))
		for _, changes := range []api.BatchRetry{{FilesTar: new(api.NewContent(tarWith("mended ", "job")))}, {}} {
			want[1], want[3], want[5] = "mended shared ", "mended b", "mended d"
			again, err := b.client.RetryBatchWith(c.T.Context(), b.id, changes, "")
			if err != nil {
				c.T.Fatal(err)
			}
			b.id = again.ID
			check(5)
		}
	})
}

func TestARetryReplacesFilesHoweverTheyWereSent(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Store: new(storetest.Memory), Controls: 1, Agents: 1}, func(c *simulation.Cluster) {
		old := tarWith("0", "a", "b", "c")
		write := func(to io.Writer) error {
			_, err := to.Write(old)
			return err
		}
		for _, how := range []string{"files", "files_tar", "await_files", "item_files"} {
			r := api.BatchRequest{Task: simulation.Script("cat", "/a", ";", "cat", "/b", ";", "cat", "/c", ";", "exit", "1")}
			r.ItemFiles, r.Task.AwaitFiles = how == "item_files", how == "await_files"
			if zero := (api.Content{Data: "0"}); how == "files" {
				r.Task.Files = []api.File{{Path: "/a", Content: zero}, {Path: "/b", Content: zero}, {Path: "/c", Content: zero}}
			} else if how == "files_tar" {
				r.Task.FilesTar = new(api.NewContent(old))
			}
			b := startBatch(c, r, []api.BatchItem{{}})
			var err error
			if r.Task.AwaitFiles {
				err = b.client.SendBatchFiles(c.T.Context(), b.id, write)
			} else if r.ItemFiles {
				err = b.client.SendItemFiles(c.T.Context(), b.id, 0, 1, func(_ int, to io.Writer) error { return write(to) })
			}
			if err != nil {
				c.T.Fatal(err)
			}
			for _, files := range [][]byte{tarWith("1", "b", "c"), tarWith("2", "c")} {
				b.results()
				again, err := b.client.RetryBatchWith(c.T.Context(), b.id, api.BatchRetry{FilesTar: new(api.NewContent(files))}, "")
				if err != nil {
					c.T.Fatal(err)
				}
				b.id = again.ID
			}
			if got := b.results()[0]; got.Stdout.Data != "012" {
				c.T.Errorf("%s: got %s (%s) with %+v, want 012", how, got.Outcome, got.Reason, got.Stdout)
			}
		}
	})
}
