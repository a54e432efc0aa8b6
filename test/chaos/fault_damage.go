package main

import (
	"context"
	"errors"
	"path"
	"strings"
	"syscall"
	"time"

	"ecs/proto/api"
	"ecs/test/chaos/check"
	"ecs/test/chaos/damage"
)

// store is a group of files that can be damaged.
type store struct {
	name string
	// patterns match its files, relative to the data directory. One that is listed twice is hit
	// twice as often.
	patterns []string
	// whileRunning: in half of the faults the node runs on with the damage for a while.
	whileRunning bool
	// output: the name of each file begins with the id of the task whose output it holds.
	output bool
	// tail, unless it is 0, limits the damage to this many bytes at the end of what a file holds.
	tail int
}

var (
	// A segment keeps the entries that Raft has dropped after a snapshot. Its last few hundred are in use.
	raftLog = store{name: "the log", whileRunning: true, tail: 256 << 10,
		patterns: []string{"raft/wal/*.wal", "raft/wal/*.wal", "raft/wal/*.wal", "raft/wal/wal-meta.db", "raft/length"}}
	snapshots = store{name: "a snapshot", whileRunning: true, patterns: []string{"raft/snapshots/*[0-9]/*"}} // without unfinished ones
	// A running agent would soon replace or remove the damaged file, which it reads only when it starts.
	journal    = store{name: "a journal", patterns: []string{"journal/*.attempt", "journal/*.attempt", "journal/lease"}}
	spoolFiles = store{name: "a spool", whileRunning: true, output: true, patterns: []string{"spool/*.stdout", "spool/*.stdout", "spool/*.meta"}}
)

// faults returns the faults that damage a file of the store. The shortest of them end during the
// election that they may cause.
func (s store) faults() []fault {
	faults := []fault{
		{kind: "change a byte in " + s.name, make: s.damage(damage.Change)},
		{kind: "cut a file of " + s.name, make: s.damage(damage.Cut)},
		{kind: "delete a file of " + s.name, make: s.damage(damage.Delete)},
	}
	for i := range faults {
		faults[i].low, faults[i].high = second/2, 5*second
		if s.output {
			faults[i].nodes = []string{unableAgent}
		}
	}
	return faults
}

// damage returns a fault that damages one file. The node is killed either before that or at the
// repair, and is then started. So it has read its files when the fault ends, and no damage is left
// unnoticed while that of the next node begins.
func (s store) damage(way damage.Way) maker {
	if s.tail > 0 {
		way = damage.InTail(s.tail, way)
	}
	return func(ctx context.Context, b *blow, n *node) (func() (string, error), error) {
		running := s.whileRunning && b.rng.IntN(2) == 0
		if err := s.awaitFile(ctx, n); err != nil {
			return nil, err
		}
		if !running {
			if _, err := n.end(ctx, syscall.SIGKILL); err != nil {
				return nil, err
			}
		}
		name, done, err := damage.One(b.rng, way, string(n.disk()), s.patterns...)
		if err != nil {
			if !running {
				err = errors.Join(err, n.start()) // the run continues and needs the node
			}
			return nil, err
		}
		b.note.Damages = true
		if s.output {
			parts := strings.Split(path.Base(name), "-")
			b.note.Spoils = strings.Join(parts[:len(parts)-3], "-") // three numbers follow the id, which may have a hyphen too
		}
		bit := name + ": " + done
		if running {
			bit += " while it ran"
			n.mayFail(n.control) // it may not be admitted again in time
			if s.output {
				b.fetches = n.c.fetchNow(ctx, b.note.Spoils)
			}
		}
		return func() (string, error) {
			if _, err := n.end(context.WithoutCancel(ctx), syscall.SIGKILL); err != nil {
				return bit, err
			}
			n.mayFail(n.control)
			if err := n.start(); err != nil || !n.control {
				return bit, err
			}
			return bit, n.rejoined(ctx, b, n.supervise())
		}, nil
	}
}

// fetchNow reads the stdout of a task that has exited through every control node that answers. At
// the end of the run only an agent that has started after the damage could be asked.
func (c *cluster) fetchNow(ctx context.Context, id string) (fetches []check.Fetch) {
	for _, n := range c.controls() {
		one, cancel := context.WithTimeout(ctx, second)
		if t, err := n.client.Get(one, id); err == nil && t.Outcome == api.OutcomeExited && t.Batch == "" {
			f := fetch(one, n, recordOf(t), api.Stdout)
			f.Early = true
			fetches = append(fetches, f)
		}
		cancel()
	}
	return fetches
}

// awaitFile waits until the store has a file. Early in a run there may be no snapshot yet. An agent whose starts hung
// in an earlier fault is set aside, and may get no task for up to 5 minutes.
func (s store) awaitFile(ctx context.Context, n *node) error {
	within := 90 * second
	if !n.control {
		within += 5 * time.Minute
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	return until(ctx, "a file of "+s.name+" on "+n.name, func() bool { return damage.Possible(string(n.disk()), s.patterns...) })
}
