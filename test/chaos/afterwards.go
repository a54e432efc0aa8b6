package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"ecs/control/state"
	"ecs/proto/api"
	"ecs/test/chaos/check"
)

const (
	sampled      = 40 // number of tasks that are checked again
	equalWithin  = 30 * time.Second
	outputWithin = 20 * time.Second
)

// afterwards queries every control node for what a client may need long after the faults:
// the output of tasks, the answer for an idempotency key, and a snapshot of the whole
// state.
func (r *experiment) afterwards(ctx context.Context, h *check.History, w *workload) error {
	rng := rand.New(rand.NewPCG(r.seed, 2000))
	var ended []check.Record
	for _, t := range h.Finals[r.c.nodes[0].name] {
		if _, known := w.asked[t.Key]; known {
			ended = append(ended, t)
		}
	}
	slices.SortFunc(ended, func(a, b check.Record) int { return bytes.Compare([]byte(a.ID), []byte(b.ID)) })
	rng.Shuffle(len(ended), func(i, j int) { ended[i], ended[j] = ended[j], ended[i] })
	for _, t := range sample(h, ended) {
		for _, n := range r.c.controls() {
			j := &job{key: t.Key, request: w.asked[t.Key], ids: t.ID}
			w.submitTo(ctx, n, 0, j, "body")
			if t.Outcome == api.OutcomeExited {
				for _, stream := range []string{api.Stdout, api.Stderr} {
					h.Fetches = append(h.Fetches, fetch(ctx, n, t, stream))
				}
			}
		}
	}
	h.Ops = w.ops
	return r.live(ctx, h)
}

// sample returns the first of the tasks, the first of those that ran while their agent could not
// write, and all whose output was damaged.
func sample(h *check.History, tasks []check.Record) (chosen []check.Record) {
	hit := 0
	for i, t := range tasks {
		damaged := slices.ContainsFunc(h.Faults, func(f check.Fault) bool { return f.Spoils == t.ID })
		switch {
		case i < sampled || damaged:
		case hit < sampled && check.OutputHit(h, t):
			hit++
		default:
			continue
		}
		chosen = append(chosen, t)
	}
	return chosen
}

// fetch reads one stream of a task through a control node.
func fetch(ctx context.Context, n *node, t check.Record, stream string) check.Fetch {
	ctx, cancel := context.WithTimeout(ctx, outputWithin)
	defer cancel()
	f := check.Fetch{Task: t.ID, Key: t.Key, Node: n.name, Stream: stream}
	var got []byte
	out, err := n.client.Output(ctx, t.ID, stream, api.OutputOptions{})
	if err == nil {
		got, err = io.ReadAll(out)
		err = errors.Join(err, out.Close())
	}
	f.Size, f.Got = len(got), check.Digest(got)
	if err != nil {
		f.Err = err.Error()
	}
	return f
}

// live hashes the state that each control node has in memory, at the same log index on
// all of them.
func (r *experiment) live(ctx context.Context, h *check.History) error {
	within, cancel := context.WithTimeout(ctx, equalWithin)
	defer cancel()
	var failed error
	late := until(within, "the state of all control nodes at the same index", func() bool {
		indexes := make(map[uint64]bool)
		h.Live, failed = make(map[string]string), nil
		for _, n := range r.c.controls() {
			var saved bytes.Buffer
			if failed = n.client.Save(within, &saved); failed != nil {
				return false
			}
			// The snapshot is hashed as received: decoding it could hide an error in it.
			sum := sha256.Sum256(saved.Bytes())
			var index uint64
			if index, failed = indexOf(&saved); failed != nil {
				return false
			}
			indexes[index] = true
			h.Live[n.name] = fmt.Sprintf("%x at %d", sum, index)
		}
		return len(indexes) == 1
	})
	if late != nil {
		return errors.Join(late, failed)
	}
	return nil
}

// indexOf returns the log index of a snapshot, which must be complete.
func indexOf(saved io.Reader) (uint64, error) {
	record, _, err := state.OpenArchive(saved)
	if err != nil {
		return 0, err
	}
	store := state.NewStore(state.Limits{})
	if err := store.Restore(record); err != nil {
		return 0, err
	}
	return store.Snapshot().Index(), nil
}
