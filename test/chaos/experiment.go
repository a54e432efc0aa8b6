package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/client"

	"ecs/control/replica"
	"ecs/internal/daemon"
	"ecs/proto/api"
	"ecs/test/chaos/check"
)

const (
	readyWithin = time.Minute
	quietFor    = 10 * time.Second
	leftWithin  = time.Minute
)

// experiment is one run, from a cluster that has not been started to its history.
type experiment struct {
	options
	c      *cluster
	engine *client.Client
	began  time.Time
}

func (r *experiment) say(format string, args ...any) {
	fmt.Printf("%6.1fs  "+format+"\n", append([]any{time.Since(r.began).Seconds()}, args...)...)
}

// history runs the workload, first without and then with faults. Then it waits until all
// tasks have finished and collects the state of all nodes. If it returns a history and an
// error, something could not be done or recorded, but the history is valid. Without a
// history the run was interrupted and there is nothing to check.
func (r *experiment) history(ctx context.Context, closeAll func() error) (*check.History, error) {
	r.began = time.Now()
	fmt.Printf("seed %d, faults for %s, in %s\n", r.seed, r.last, r.c.dir)
	for _, n := range r.c.nodes {
		if n.engine != nil {
			if err := n.engine.prepare(ctx); err != nil {
				return nil, err
			}
		}
	}
	if r.containers && !r.docker {
		if err := r.c.startOutside(); err != nil {
			return nil, err
		}
	}
	for _, n := range r.c.nodes {
		if err := n.start(); err != nil {
			return nil, err
		}
	}
	starting, cancel := context.WithTimeout(ctx, readyWithin)
	defer cancel()
	if err := r.c.ready(starting); err != nil {
		return nil, err
	}
	if err := r.c.beginLeftovers(ctx); err != nil {
		return nil, err
	}
	r.say("%d nodes are ready", len(r.c.nodes))
	if r.pullsImages() {
		var err error
		if r.c.pulls, err = newPullWork(ctx, r.c); err != nil {
			return nil, err
		}
	}
	if r.backups {
		var err error
		if r.c.backups, err = newBackupWork(ctx, r.c); err != nil {
			return nil, err
		}
	}
	h := &check.History{Before: r.sizes(), Nodes: len(r.c.nodes), Began: daemon.Boottime()}
	w := &workload{c: r.c, tasks: make(map[string]check.Task), asked: make(map[string]api.TaskRequest), lasting: fewLast, clients: clients}
	alone := 1
	if r.mistake != "" { // it must be found quickly
		w.lasting, w.clients, alone = manyLast, fewClients, 8
	}
	working, stopWork := context.WithCancel(ctx)
	defer stopWork()
	var side sync.WaitGroup
	watching, stopWatch := context.WithCancel(ctx)
	defer func() { stopWatch(); side.Wait() }()
	var seen witnesses
	if r.containers && r.docker {
		seen = append(seen, newContainerWitness(r.engine, r.c, false))
	}
	for _, n := range r.c.nodes {
		if n.engine != nil {
			seen = append(seen, newContainerWitness(n.engine.client, r.c, true))
		}
	}
	for _, w := range seen {
		if !r.docker {
			side.Go(func() { w.runDirect(watching) })
		} else {
			side.Go(func() { w.run(watching) })
		}
	}
	w.quiet.Store(true)
	var work sync.WaitGroup
	detached, done := &batchWork{c: r.c}, w.accepted
	sandboxes := &pauseWork{c: r.c}
	redirected := &redirectedWork{c: r.c}
	switch {
	case r.batches:
		done = detached.finishedItems
		work.Go(func() { detached.run(ctx, working, r.seed) })
	case r.pauses:
		alone = 0
		work.Go(func() { sandboxes.run(ctx, working, r.seed) })
	default:
		work.Go(func() { w.run(working, r.seed, r.containers) })
	}
	if r.redirects() {
		work.Go(func() { redirected.run(ctx, working, r.seed) })
	}
	_, term := r.c.leader(ctx)
	pauseFor(ctx, quietFor)
	_, later := r.c.leader(ctx)
	h.QuietTerms = []uint64{term, later}
	w.quiet.Store(false)
	m := &nemesis{c: r.c, say: r.say, only: r.only}
	if r.drill == "" {
		m.run(ctx, r.seed, alone, r.enough(m, done))
	} else {
		h.Resumed = m.drill(ctx, drills[r.drill], r.rounds, w)
	}
	h.Healed, h.HealedAt = daemon.Boottime(), time.Now()
	stopWork()
	work.Wait()
	if r.c.pulls != nil {
		h.Pulls = r.c.pulls.finish()
	}
	if r.backups {
		r.c.backups.askAtEnd(ctx)
		h.Backups = &r.c.backups.seen
	}
	if r.pauses {
		h.Sandboxes = sandboxes.finish(ctx, m)
	}
	if err := ctx.Err(); err != nil {
		return nil, errors.Join(m.err, err)
	}
	errs := []error{m.err}
	h.Faults, h.Fetches, h.Ops, h.Tasks = m.faults, m.fetches, w.ops, w.tasks
	r.say("%d calls of clients, %d faults; waiting until all tasks have finished", len(h.Ops), len(h.Faults))
	r.settle(ctx, h)
	if r.store {
		h.Store = &check.Store{Unable: unableAgent}
	}
	if h.Settled > 0 && r.store {
		r.awaitCopies(ctx, h)
	}
	if h.Settled > 0 {
		errs = append(errs, r.afterwards(ctx, h, w))
		runs, err := redirected.read(ctx)
		h.Redirected, errs = runs, append(errs, err)
	}
	if h.Settled > 0 && !r.batches && !r.pauses {
		r.takeAllGPUs(ctx, h)
	}
	errs = append(errs, r.left(ctx, h, seen))
	h.After = r.sizes()
	stopWatch()
	side.Wait()
	errs = append(errs, r.lives(h, seen))
	for _, n := range r.c.nodes {
		n.mu.Lock()
		if n.endedByItself != nil {
			h.Left = append(h.Left, n.endedByItself.Error())
		}
		n.mu.Unlock()
	}
	if err := ctx.Err(); err != nil {
		return nil, errors.Join(append(errs, err)...)
	}
	if h.Settled > 0 && r.store {
		copied, err := r.c.copies(h.Finals[r.c.nodes[0].name])
		h.Store.Copied = copied
		errs = append(errs, err, r.withoutAgents(ctx, h))
	}
	if r.batches {
		read, err := detached.read(ctx)
		h.Batches, errs = read, append(errs, err)
	}
	errs = append(errs, closeAll(), r.alarms(h))
	return h, errors.Join(append(errs, r.hashes(h))...)
}

// enough returns a function that reports whether the faults may end: when their time is
// over and there were enough of them and enough work, or when that takes too long.
func (r *experiment) enough(m *nemesis, tasks func() int) (over func() bool) {
	began := time.Now()
	return func() bool {
		took := time.Since(began)
		faults, kinds := m.effective()
		return took >= r.most || took >= r.last && tasks() >= r.floor.Tasks && faults >= r.floor.Faults && kinds >= r.floor.Kinds && r.foundEnough(m.ended())
	}
}

// settle waits until every control node has the result of every task and gossip is
// complete. If that fails, the checks report it.
func (r *experiment) settle(ctx context.Context, h *check.History) {
	within, cancel := context.WithTimeout(ctx, check.SettleWithin(h.Tasks))
	defer cancel()
	err := until(within, "every task ended, on every control node", func() bool {
		finals := make(map[string][]check.Record)
		for _, n := range r.c.controls() {
			records, open, err := everything(within, n.client)
			if err != nil || open > 0 {
				return false
			}
			finals[n.name] = records
		}
		if !sameCounts(finals) {
			return false // a node is behind: it lacks tasks that are unfinished elsewhere
		}
		h.Finals = finals
		return true
	})
	if err == nil {
		h.Settled = daemon.Boottime()
	} else {
		r.say("%v", err)
		h.Finals = make(map[string][]check.Record)
		for _, n := range r.c.controls() {
			h.Finals[n.name], _, _ = everything(ctx, n.client)
		}
	}
	h.Members = make(map[string]int)
	within, cancel = context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_ = until(within, "gossip complete, and every control node a voter", func() bool {
		infos := r.c.infos(within)
		h.AllVote = whole(infos)
		complete := h.AllVote
		for _, n := range r.c.controls() {
			if info := infos[n.name]; info != nil {
				h.Members[n.name] = len(info.Members)
			}
			complete = complete && h.Members[n.name] == h.Nodes
		}
		return complete
	})
}

func sameCounts(finals map[string][]check.Record) bool {
	count := -1
	for _, records := range finals {
		if count >= 0 && len(records) != count {
			return false
		}
		count = len(records)
	}
	return true
}

// everything reads all tasks from one control node and counts the unfinished ones.
func everything(ctx context.Context, c *api.Client) (records []check.Record, open int, err error) {
	o := api.ListOptions{Limit: api.MaxList}
	for {
		page, err := c.List(ctx, o)
		if err != nil {
			return records, open, err
		}
		for i := range page.Tasks {
			if !page.Tasks[i].Finished() {
				open++
			}
			// Items, sandboxes and the tasks of ecsctl run have their own checks.
			if t := &page.Tasks[i]; t.Batch == "" && !t.Spec.Idle && t.Spec.Labels[redirectedLabel] == "" {
				records = append(records, recordOf(&page.Tasks[i]))
			}
		}
		if page.Next == "" {
			return records, open, nil
		}
		o.Cursor = page.Next
	}
}

// left waits until nothing of the tasks is left, and records what is.
func (r *experiment) left(ctx context.Context, h *check.History, seen witnesses) error {
	within, cancel := context.WithTimeout(ctx, leftWithin)
	defer cancel()
	var failed error
	_ = until(within, "nothing left", func() bool {
		h.Left, failed = nil, nil
		for _, n := range r.c.agents() {
			attempts, err := filepath.Glob(filepath.Join(n.attempts(), "*"))
			failed = errors.Join(failed, err)
			h.Left = append(h.Left, attempts...)
		}
		h.Left = append(h.Left, r.programs()...)
		containers, err := seen.left(ctx)
		rest, unknown := r.c.leftovers()
		failed = errors.Join(failed, err, unknown)
		h.Left = slices.Concat(h.Left, containers, rest)
		return failed == nil && len(h.Left) == 0
	})
	return failed
}

// programs lists the running processes of tasks.
func (r *experiment) programs() (names []string) {
	lines, _ := filepath.Glob("/proc/[0-9]*/cmdline") // the pattern is valid
	for _, name := range lines {
		if line, err := os.ReadFile(name); err == nil && strings.Contains(string(line), "\x00"+programCommand+"\x00"+r.c.dir) {
			names = append(names, "process "+filepath.Base(filepath.Dir(name)))
		}
	}
	return names
}

// sizes counts the resources of the processes.
func (r *experiment) sizes() map[string]int {
	sizes := make(map[string]int)
	for _, n := range r.c.nodes {
		for _, what := range []string{"fd", "task"} {
			if entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/%s", n.process.Process.Pid, what)); err == nil {
				sizes[n.name+" "+what] = len(entries)
			}
		}
	}
	return sizes
}

func (r *experiment) lives(h *check.History, seen witnesses) (err error) {
	if h.Lives, err = processLives(r.c.witness); err != nil {
		return err
	}
	contained, err := seen.all()
	h.Lives = append(h.Lives, contained...)
	return err
}

// hashes rebuilds the state from each control node's disk, from its newest snapshot and
// the log after it, up to the last index that all of them have.
func (r *experiment) hashes(h *check.History) error {
	common := ^uint64(0)
	for _, n := range r.c.controls() {
		_, last, err := replica.Replay(raftDir(n), 0)
		if err != nil {
			return fmt.Errorf("replay the log of %s: %w", n.name, err)
		}
		common = min(common, last)
	}
	h.Hashes, h.Snapshots = make(map[string]string), make(map[string]int)
	for _, n := range r.c.controls() {
		sn, _, err := replica.Replay(raftDir(n), common)
		if err != nil {
			return fmt.Errorf("replay the log of %s: %w", n.name, err)
		}
		snapshots, err := filepath.Glob(filepath.Join(raftDir(n), "snapshots", "*-*[0-9]")) // without unfinished snapshots
		if err != nil {
			return err
		}
		h.Snapshots[n.name] = len(snapshots)
		h.Hashes[n.name] = fmt.Sprintf("%x at %d", sn.Hash(), sn.Index())
	}
	return nil
}

// summary prints how much was done.
func (r *experiment) summary(h *check.History) {
	results, kinds, outcomes := make(map[string]int), make(map[string]int), make(map[string]int)
	for _, op := range h.Ops {
		results[op.Kind+" "+op.Result]++
	}
	for _, f := range h.Faults {
		kinds[f.Kind]++
	}
	refused := 0
	for _, f := range h.Fetches {
		if f.Err != "" {
			refused++
		}
	}
	again := 0
	for _, t := range h.Finals[r.c.nodes[0].name] {
		outcomes[t.Outcome]++
		if len(t.Attempts) > 1 {
			again++
		}
	}
	r.say("calls %v\n         outcomes %v, %d tasks had more than one attempt; %d programs lived\n         "+
		"%d replacements judged, snapshots %v of every %d entries, %d streams read, of which %d failed\n         "+
		"control nodes found damage %d times\n         %d faults of %d kinds:", results, outcomes, again,
		len(h.Lives), check.Replaced(h), h.Snapshots, r.c.snapshotEntries, len(h.Fetches), refused, check.Found(h), len(h.Faults), len(kinds))
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		fmt.Printf("%12d  %s\n", kinds[kind], kind)
	}
	if counts := check.WithGPUs(h); len(counts) > 0 {
		r.say("programs with GPUs on each agent: %v", counts)
	}
	if len(h.Redirected) > 0 {
		r.say("of %d calls of ecsctl run, these succeeded after a retry: %v", len(h.Redirected), check.CountRedirected(h))
	}
	if b := h.Backups; b != nil {
		r.say("backups were called good %d times, and replaced %d times; %d batches were deleted from a full store",
			len(b.Verdicts), b.Replaced, len(b.Freed))
	}
	if len(h.Pulls) > 0 {
		r.say("%d batches of %d items began during a fault of their image's source", len(h.Pulls), pullItems)
	}
	if h.Batches != nil {
		items, whole := h.Batches.Count()
		r.say("%d batches had %d items, of which %d still had a record; %d results were read whole without agents", len(h.Batches.All), items, h.Batches.Records, whole)
	} else if h.Sandboxes != nil {
		n := check.CountPauses(h)
		r.say("%d sandboxes resumed after %d pauses, %d times on another agent; they ran on after %d pauses that failed, lost %d containers, and went back to %d periodic saves",
			len(h.Sandboxes), n.Resumed, n.Moved, n.Survived, n.Lost, n.RolledBack)
	} else if h.Store != nil {
		u := check.CountUploads(h)
		r.say("of %d uploads, %d ended at once and the leader completed %d; %d were given up without a fault; %d streams and files read without agents",
			u.All, u.AtOnce, u.Later, len(u.Unexplained), len(h.Store.Reads))
	}
}

func raftDir(n *node) string { return filepath.Join(string(n.disk()), "raft") }
