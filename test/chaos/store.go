package main

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/proto/api"
	"ecs/test/chaos/check"
)

// readsAtOnce is how many results are read from the store at the same time.
const readsAtOnce = 4

// awaitCopies waits until the leader has copied the results that were only on their agents, and
// updates the records in the history. If that takes too long, the checks report it.
func (r *experiment) awaitCopies(ctx context.Context, h *check.History) {
	within, cancel := context.WithTimeout(ctx, check.CopyWithin)
	defer cancel()
	_ = until(within, "every result stored", func() bool {
		finals := make(map[string][]check.Record)
		waiting := false
		for _, n := range r.c.controls() {
			store, err := n.client.ObjectStore(within)
			if err != nil {
				return false
			}
			// While a result waits, its record may still change. The records are read all the same, because a result
			// that a fault has damaged waits forever.
			waiting = waiting || store.Waiting > 0
			if finals[n.name], _, err = everything(within, n.client); err != nil {
				return false
			}
		}
		h.Finals = finals
		behind := slices.ContainsFunc(r.c.controls(), func(n *node) bool { return !reflect.DeepEqual(finals[n.name], finals[r.c.nodes[0].name]) })
		return !waiting && !behind && len(check.Uncopied(h)) == 0
	})
}

// withoutAgents kills all agents and deletes their disks. Then it reads the result of every task.
func (r *experiment) withoutAgents(ctx context.Context, h *check.History) error {
	for _, n := range r.c.agents() {
		if _, err := n.end(ctx, syscall.SIGKILL); err != nil {
			return err
		}
		if err := n.wipe(); err != nil {
			return err
		}
	}
	records := make(map[string]check.Record)
	for _, t := range h.Finals[r.c.nodes[0].name] {
		if t.Outcome != api.OutcomeExited || t.Stored == check.NotStored {
			continue
		}
		records[t.ID] = t
		h.Store.Reads = append(h.Store.Reads, check.Fetch{Task: t.ID, Stream: api.Stdout})
		if h.Tasks[t.Key].File != nil && !check.FilesHit(h, t) {
			h.Store.Reads = append(h.Store.Reads, check.Fetch{Task: t.ID, Stream: check.Files})
		}
	}
	// A read that asks an agent would wait long.
	within, cancel := context.WithTimeout(ctx, leftWithin+time.Duration(len(h.Store.Reads))*50*time.Millisecond)
	defer cancel()
	var all errgroup.Group
	all.SetLimit(readsAtOnce)
	for i, f := range h.Store.Reads {
		all.Go(func() error {
			n := r.c.controls()[i%len(r.c.controls())]
			if f.Stream == check.Files {
				h.Store.Reads[i] = fetchFile(within, n, records[f.Task])
			} else {
				h.Store.Reads[i] = fetch(within, n, records[f.Task], f.Stream)
			}
			return nil
		})
	}
	return all.Wait()
}

// fetchFile reads the only file of a task through a control node.
func fetchFile(ctx context.Context, n *node, t check.Record) check.Fetch {
	f := check.Fetch{Task: t.ID, Key: t.Key, Node: n.name, Stream: check.Files}
	got, err := onlyFile(ctx, n.client, t)
	f.Size, f.Got = len(got), check.Digest(got)
	if err != nil {
		f.Err = err.Error()
	}
	return f
}

func onlyFile(ctx context.Context, c *api.Client, t check.Record) ([]byte, error) {
	out, err := c.Outputs(ctx, t.ID, 0)
	if err != nil {
		return nil, err
	}
	archive, err := io.ReadAll(out)
	if err = errors.Join(err, out.Close()); err != nil {
		return nil, err
	}
	if sum := fmt.Sprintf("%x", sha256.Sum256(archive)); sum != t.Files {
		return nil, fmt.Errorf("the tar has the hash %s, and its record says %s", sum, t.Files)
	}
	entries := tar.NewReader(bytes.NewReader(archive))
	if _, err := entries.Next(); err != nil {
		return nil, fmt.Errorf("read the tar: %w", err)
	}
	return io.ReadAll(entries)
}

var copiedLine = regexp.MustCompile(
	`(?m)^.*output copied to the object store.*\btask"?[=:]"?(\w+).*\battempt"?[=:](\d+)`)

// copies returns the tasks whose results a leader has copied. Clients see few of them in the seconds before that. The
// output of an earlier attempt does not count, because it says nothing about the agent of the last attempt.
func (c *cluster) copies(tasks []check.Record) (map[string]bool, error) {
	lastAttempt := make(map[string]string)
	for _, t := range tasks {
		for _, a := range t.Attempts {
			lastAttempt[t.ID] = strconv.Itoa(a.Number)
		}
	}
	copied := make(map[string]bool)
	for _, n := range c.controls() {
		text, err := os.ReadFile(filepath.Join(n.dir, "daemon.log"))
		if err != nil {
			return nil, err
		}
		for _, match := range copiedLine.FindAllSubmatch(text, -1) {
			if id, attempt := string(match[1]), string(match[2]); attempt == lastAttempt[id] {
				copied[id] = true
			}
		}
	}
	return copied, nil
}
