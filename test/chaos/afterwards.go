package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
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
	out, err := n.client.Output(ctx, t.ID, stream, api.OutputOptions{Partial: true}) // the checks judge a truncation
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

// live hashes the state that each control node has in memory. It repeats that until the hashes
// are equal, because the state may still change between two requests.
func (r *experiment) live(ctx context.Context, h *check.History) error {
	within, cancel := context.WithTimeout(ctx, equalWithin)
	defer cancel()
	var failed error
	late := until(within, "the same state on all control nodes", func() bool {
		hashes, distinct := make(map[string]string), make(map[string]bool)
		for _, n := range r.c.controls() {
			var saved bytes.Buffer
			if failed = n.client.Save(within, &saved); failed != nil {
				return false
			}
			if hashes[n.name], failed = hashWithoutBackups(&saved); failed != nil {
				return false
			}
			distinct[hashes[n.name]] = true
		}
		h.Live = hashes
		return len(distinct) == 1
	})
	if late != nil {
		return errors.Join(late, failed)
	}
	return nil
}

// hashWithoutBackups hashes the records of a snapshot, which must be complete. Each request for a snapshot
// is itself recorded as a backup, so the hash leaves out the log index and the records of backups. The
// comparison of the nodes' disks covers those.
func hashWithoutBackups(saved io.Reader) (string, error) {
	records, _, err := state.OpenArchive(saved)
	if err != nil {
		return "", err
	}
	in, sum := bufio.NewReader(records), sha256.New()
	for {
		var record ecsv1.SnapshotRecord
		switch err := (protodelim.UnmarshalOptions{MaxSize: -1}).UnmarshalFrom(in, &record); {
		case errors.Is(err, io.EOF):
			return fmt.Sprintf("%x", sum.Sum(nil)), nil
		case err != nil:
			return "", err
		case record.GetBackup() != nil:
			continue
		}
		if header := record.GetHeader(); header != nil {
			header.Index, header.BackupRecords = 0, 0
		}
		if _, err := (protodelim.MarshalOptions{MarshalOptions: proto.MarshalOptions{Deterministic: true}}).MarshalTo(sum, &record); err != nil {
			return "", err
		}
	}
}
