package objects

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/control/state"
	"ecs/internal/objectstore"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// copyEvery is the pause between two searches for results that are only on an agent. A search that
	// takes long is followed by a pause of restFactor times its duration.
	copyEvery  = 2 * time.Second
	restFactor = 50
	// copiesAtOnce is how many results are copied at the same time.
	copiesAtOnce = 4
	// copyPatience is how long a copy may make no progress, because of the store or of the agent.
	copyPatience = 30 * time.Second
	longestRetry = 5 * time.Minute
)

// Agents reaches the output that agents hold for finished tasks; see relay.Relay.
type Agents interface {
	// Fetch writes a whole stream to a writer. If the agent no longer has it, the error is a *task.Error with CodeOutputLost.
	Fetch(ctx context.Context, t *task.Task, stream string, to io.Writer) error
	Discard(ctx context.Context, t *task.Task) error
}

// ErrPartlyDamaged is the error of a Fetch that has met a damaged block.
var ErrPartlyDamaged = errors.New("a part of the output is damaged on its agent")

// Copier copies results from agents to the object store: results whose upload has failed, results on agents that are too old to upload, and
// results from before the cluster had a store.
type Copier struct {
	store   *Store
	monitor *Monitor
	state   State
	agents  Agents
	log     *slog.Logger

	mu      sync.Mutex
	waiting int
	retries map[outputID]retry // of the results whose copy has failed
}

// outputID names the output of one attempt.
type outputID struct {
	task    task.ID
	attempt int
}

// retry says when a copy is tried again. Each try may leave objects behind, so the pauses grow.
type retry struct {
	at     time.Time
	pauses wait.Backoff
}

// NewCopier returns a Copier for store.
func NewCopier(store *Store, monitor *Monitor, s State, agents Agents, log *slog.Logger) *Copier {
	return &Copier{store: store, monitor: monitor, state: s, agents: agents, log: log}
}

// Waiting returns how many results were only on an agent when this node last looked.
func (c *Copier) Waiting() int {
	if !c.store.Enabled() {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.waiting
}

// Run counts the results that wait, until ctx ends. While this node leads and the store works, it
// also copies them.
func (c *Copier) Run(ctx context.Context) error {
	for {
		at, err := c.store.awaitEnabled(ctx)
		if err != nil {
			return err
		}
		began := time.Now()
		due := c.find()
		pause := max(copyEvery, restFactor*time.Since(began))
		var copies errgroup.Group
		copies.SetLimit(copiesAtOnce)
		for _, id := range due {
			if ctx.Err() != nil || !c.state.Leads() || c.monitor.Problem() != nil || wait.IsClosed(at.replaced) {
				break
			}
			copies.Go(func() error { c.copy(ctx, at, id); return nil })
		}
		_ = copies.Wait() // the copies log their errors
		if err := wait.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// find counts the results that are only on an agent, and returns those that are due for a copy. The oldest task comes first, because an
// agent with a full spool drops the oldest result first.
func (c *Copier) find() (due []outputID) {
	sn, waiting, retries := c.state.Snapshot(), 0, make(map[outputID]retry)
	for t := range sn.Spooled() {
		if !c.holderIsThere(t) || len(t.Result.OnlyOnAgent()) == 0 {
			continue
		}
		waiting++
		id := outputID{t.ID, t.Result.Attempt}
		again, failed := c.retries[id] // no copy is in progress, so nothing changes the map
		if failed {
			retries[id] = again
		}
		if time.Until(again.at) <= 0 {
			due = append(due, id)
		}
	}
	slices.Reverse(due)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting, c.retries = waiting, retries
	return due
}

// copy copies one result to the store, and records the outcome.
func (c *Copier) copy(ctx context.Context, at *setting, id outputID) {
	t := c.state.Snapshot().Task(id.task).OutputOf(id.attempt)
	if t == nil {
		return
	}
	log := c.log.With("task", t.ID, "attempt", id.attempt, "cid", t.CID, "owner", t.Owner)
	err := c.copyStreams(ctx, at, t, log)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.waiting--
		return
	}
	if errors.Is(err, ErrPartlyDamaged) {
		c.retries[id] = retry{at: time.Now().Add(task.MaxRetention)} // in effect, never
		log.Warn("a result stays on its agent, where its intact parts can be read", "err", err)
		return
	}
	again := c.retries[id]
	again.pauses.First, again.pauses.Longest = copyEvery, longestRetry
	again.at = time.Now().Add(again.pauses.Next())
	c.retries[id] = again
	if ctx.Err() == nil {
		log.Warn("could not copy a result to the object store, retrying", "err", err)
	}
}

func (c *Copier) copyStreams(ctx context.Context, at *setting, t *task.Task, log *slog.Logger) error {
	folder := folderIn(at.store, c.state.Snapshot(), t.ID)
	cmd := state.NoteStoredOutput{Task: t.ID, Attempt: t.Result.Attempt, Names: make(map[string]string)}
	for _, stream := range t.Result.OnlyOnAgent() {
		switch name, err := c.copyStream(ctx, folder, t, stream); {
		case err == nil:
			cmd.Names[stream] = name
			log.Info("output copied to the object store", "stream", stream)
		case errors.Is(err, &task.Error{Code: task.CodeOutputLost}) && c.holderIsThere(t):
			log.Warn("output was lost before it could be copied to the object store", "stream", stream, "err", err)
		default:
			return err
		}
	}
	if err := at.unchanged(); err != nil {
		return err
	}
	if out, err := c.state.Propose(ctx, cmd, "record that the object store has a result"); err != nil || out.Existed {
		return err
	}
	// The agent would keep its copy of an item for a week, and further items need the room.
	now := c.state.Snapshot().Task(t.ID).OutputOf(t.Result.Attempt)
	if t.Batch != "" && (now == nil || now.Result.OutputAddr == "") {
		if err := c.agents.Discard(ctx, t); err != nil {
			log.Debug("an agent keeps its copy of a stored result", "err", err)
		}
	}
	return nil
}

// holderIsThere reports whether the agent that holds a result is in the cluster. An absent agent may still return with its spool.
func (c *Copier) holderIsThere(t *task.Task) bool {
	holder := c.state.Snapshot().Node(t.Result.Holder())
	return holder != nil && holder.Status != task.Lost && holder.Status != task.Left
}

// copyStream copies one stream, and returns its name in the store.
func (c *Copier) copyStream(ctx context.Context, folder objectstore.Folder, t *task.Task, stream string) (string, error) {
	want := t.Result.Stream(stream)
	name := objectstore.NewName(stream)
	to := c.store.uploader.Writer(ctx, t.Owner, folder, name, 0)
	defer to.Discard()
	to.Patience = copyPatience
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	got := &arrivals{left: want.Kept, silent: time.AfterFunc(2*copyPatience, cancel)}
	defer got.silent.Stop()
	sum := sha256.New()
	if err := c.agents.Fetch(ctx, t, stream, io.MultiWriter(got, sum, to)); err != nil {
		return "", err
	}
	if [sha256.Size]byte(sum.Sum(nil)) != want.SHA256 {
		return "", errChanged
	}
	return name, to.Close()
}

var errChanged = &task.Error{Code: task.CodeOutputLost, Message: "what its agent has sent does not match the task's record"}

// arrivals limits what an agent sends, and how long it may be silent.
type arrivals struct {
	left   int64
	silent *time.Timer
}

func (a *arrivals) Write(p []byte) (int, error) {
	if a.left -= int64(len(p)); a.left < 0 {
		return 0, errChanged
	}
	a.silent.Reset(2 * copyPatience)
	return len(p), nil
}
