package disk

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"ecs/internal/task"
)

// These constants set the pause between two measurements of a disk's free space. The pause shrinks as the disk fills
// up, or as a task nears its disk limit. The aim is to measure again before a program that writes at full speed could
// make the disk run low or exceed its own limit.
const (
	// writeSpeed is the most that a program is assumed to write, in bytes per second.
	writeSpeed   = 4 << 30
	longestPause = time.Second
	// slowPause is the shortest pause while nothing could soon fill the disk. It is also the longest pause while space
	// is reserved on the disk, for example for an image download.
	slowPause = 100 * time.Millisecond
	// fastPause is the shortest pause while the disk could soon be filled by a running task, or by work that has
	// reserved disk space, such as an image download.
	fastPause = 20 * time.Millisecond
)

// loop holds the state of Manager.Run. It repeatedly measures the free space of the disks, asks the function Decide
// what to do, and carries out the returned actions.
type loop struct {
	ctx     context.Context // ctx is the context that was passed to Manager.Run.
	manager *Manager
	node    Node
	workers sync.WaitGroup

	timer *time.Timer
	due   time.Time // due is when the timer will fire for the next sample.

	reservations reservations
	scanner      scanner
	cleaner      cleaner
	history      history
	delays       delays
	// shortages has an entry for each disk that has less free space than tasks need. The key is the device number.
	shortages map[uint64]shortage
	// shortAt is the last time that one of the disks had less free space than tasks need.
	shortAt  time.Time
	reported problemKind // reported is the kind of problem that the agent was last told about.
	// reporting is locked while Manager.DiskUse scans an attempt's files, so that only one such scan runs at a time.
	reporting sync.Mutex
}

// shortage describes a period in which a disk has less free space than tasks need.
type shortage struct {
	began          time.Time
	belowMinimumAt time.Time // belowMinimumAt is when the free space was last below levelMinimum.
}

// problem describes why a disk makes the node unhealthy. The zero value means that the disk is fine.
type problem struct {
	kind problemKind
	// reason is the message for users. It contains details that change all the time, such as the number of free bytes.
	reason string
}

// problemKind identifies a disk problem without its changing details, such as the number of free bytes. The rest of the
// agent is notified only when the problemKind changes.
type problemKind struct {
	exists  bool
	device  uint64
	lacking Resource
	// short is true if the problem is that the disk has less free space than tasks need. It is false if the disk has
	// that minimum, but the node takes no new tasks while it evicts a task to make room for an image or for input
	// files.
	short bool
}

func newLoop(ctx context.Context, m *Manager, node Node) *loop {
	l := &loop{ctx: ctx, manager: m, node: node, timer: time.NewTimer(0), shortages: map[uint64]shortage{}}
	l.delays = newDelays()
	l.scanner = scanner{
		attempts:  map[task.AttemptID]*tracked{},
		results:   make(chan scanResult),
		slots:     make(chan struct{}, parallelScans),
		slowSlots: make(chan struct{}, parallelSlowScans),
		workers:   &l.workers,
	}
	l.cleaner = cleaner{cache: node.Cache, log: m.cfg.Log, results: make(chan bool), workers: &l.workers, partial: true}
	return l
}

// volume holds the size and the free space of one disk at one moment, and says what the agent stores on that disk.
type volume struct {
	Sample
	dirs          []string // dirs lists the measured directories that are on this disk.
	hasContainers bool     // hasContainers is true if the disk holds the tasks' files and the images.
	// decidesHealth is true if a shortage of this disk makes the node unhealthy. It is false for a disk that is
	// measured only because a reservation names a directory on it.
	decidesHealth bool
}

// holds reports whether a reservation is for this disk.
func (v volume) holds(r *Reservation) bool {
	if r.state.Kind == Download {
		return v.hasContainers
	}
	return slices.Contains(v.dirs, r.state.Dir)
}

// sample measures each disk of the agent once. It silently skips a disk that cannot be measured. Such a broken disk is
// reported elsewhere, by the health checks of the container engine and of the agent's journal.
func (l *loop) sample() (volumes []volume) {
	cfg := &l.manager.cfg
	containers, other := l.node.EngineDirs()
	nodeDirs := slices.Compact([]string{containers, other, cfg.DataDir})
	dirs := slices.Clone(nodeDirs)
	for _, r := range l.reservations {
		if r.state.Kind != Download && !slices.Contains(dirs, r.state.Dir) {
			dirs = append(dirs, r.state.Dir)
		}
	}
	for _, dir := range dirs {
		s, ok := cfg.Measure(dir)
		if !ok {
			continue
		}
		i := slices.IndexFunc(volumes, func(v volume) bool { return v.Device == s.Device })
		if i < 0 {
			i = len(volumes)
			volumes = append(volumes, volume{Sample: s})
		}
		v := &volumes[i]
		v.dirs = append(v.dirs, dir)
		v.hasContainers = v.hasContainers || dir == containers
		v.decidesHealth = v.decidesHealth || slices.Contains(nodeDirs, dir)
	}
	return volumes
}

// decide measures the free space of each disk, asks the function Decide what to do, and carries out the actions. It
// then schedules the next measurement.
func (l *loop) decide() {
	volumes := l.sample()
	for _, r := range l.reservations {
		if !slices.ContainsFunc(volumes, func(v volume) bool { return v.holds(r) }) {
			r.respond(nil)
		}
	}
	var firstProblem problem
	pause := longestPause
	for _, v := range volumes {
		var tasks []*tracked
		if v.hasContainers {
			l.scanner.observe(v.Sample)
			tasks = l.trackTasks()
		}
		firstProblem = cmp.Or(firstProblem, l.decideFor(v, tasks))
		if v.hasContainers {
			headroom := enforcer{&l.scanner}.enforceLimits(l.ctx)
			l.scanner.startDueScans(l.ctx)
			pause = min(pause, timeToWrite(headroom, slowPause))
		}
		pause = min(pause, l.pauseFor(v))
	}
	l.report(firstProblem)
	l.due = time.Now().Add(pause)
	l.timer.Reset(pause)
}

// decideSoon makes sure that the disks are checked again within fastPause. The short delay lets many calls share one
// check, because a check is expensive on a node with many tasks.
func (l *loop) decideSoon() {
	if time.Until(l.due) > fastPause {
		l.due = time.Now().Add(fastPause)
		l.timer.Reset(fastPause)
	}
}

// decideIfLow runs the regular disk check at once if any disk is low on space. The check records the shortage, so that
// callers see current data when they ask whether a full disk has caused a failure. If no disk is low, there is nothing
// to record, and the check is skipped.
func (l *loop) decideIfLow() {
	if slices.ContainsFunc(l.sample(), func(v volume) bool { return v.below(levelLow) }) {
		l.decide()
	}
}

// trackTasks asks the node for the attempts whose containers have not been removed yet. It passes them to the scanner,
// and returns all attempts that the scanner tracks.
func (l *loop) trackTasks() []*tracked {
	if attempts, err := l.node.Attempts(); err == nil {
		l.scanner.update(attempts)
	}
	tasks := make([]*tracked, 0, len(l.scanner.attempts))
	for _, t := range l.scanner.attempts {
		tasks = append(tasks, t)
	}
	return tasks
}

// find returns the attempt with the given ID, or nil if there is none. It refreshes the list of attempts if necessary,
// so it also finds an attempt that has only just started.
func (l *loop) find(id task.AttemptID) *tracked {
	if t := l.scanner.attempts[id]; t == nil || t.Container == nil {
		l.trackTasks()
	}
	return l.scanner.attempts[id]
}

// decideFor calls Decide for one disk and carries out the actions. It returns why the node must stop taking tasks, or
// the zero value if this disk gives no reason to stop.
func (l *loop) decideFor(v volume, tasks []*tracked) (unhealthy problem) {
	held := slices.DeleteFunc(slices.Clone(l.reservations), func(r *Reservation) bool { return !v.holds(r) })
	s := l.stateOf(v, held, tasks)
	actions := Decide(s)

	if v.decidesHealth {
		l.recordShortage(&s)
	}
	if v.hasContainers {
		l.history.record(&s)
		l.scanner.setScanAll(hasStep(actions, ScanFiles))
		l.manager.setRemovalsNeeded(hasStep(actions, RemoveContainers))
	}
	for _, a := range actions {
		switch a.Step {
		case RemoveIdleImage, DropPartial, RemoveImage:
			l.cleaner.start(l.ctx, a.Step, v.Sample)
		case RevokeSaveCopy, RevokeDownload:
			held[a.Index].revoke(a.Err)
		case Answer:
			r := held[a.Index]
			if !r.state.granted() {
				r.Available = s.Free.minus(s.at(levelDownloads)).minus(s.reservedByOthers(&s.Reservations[a.Index]))
			}
			r.respond(a.Err)
		case StopTakingTasks:
			if v.decidesHealth {
				kind := problemKind{exists: true, device: v.Device, lacking: a.Resource, short: s.isShort()}
				unhealthy = problem{kind: kind, reason: a.Reason}
			}
		case BlockSandbox:
			enforcer{&l.scanner}.blockForEviction(l.ctx, tasks[a.Index], a.Resource)
		case EndTask:
			enforcer{&l.scanner}.endForEviction(tasks[a.Index], a.Reason, a.Cause)
		}
	}
	return unhealthy
}

// stateOf builds the State from which Decide chooses the actions for the disk v. If v holds the containers, stateOf
// also updates l.scanner and l.delays.
func (l *loop) stateOf(v volume, held []*Reservation, tasks []*tracked) State {
	s := State{Sample: v.Sample, Now: time.Now()}
	current, wasShort := l.shortages[v.Device]
	s.WasShort = wasShort
	s.BelowMinimumAt = current.belowMinimumAt
	for _, r := range held {
		s.Reservations = append(s.Reservations, r.state)
	}
	if !v.hasContainers {
		return s
	}
	l.scanner.setShort(s.isShort())
	s.WasFull = wasShort && !l.history.fullAt.Before(current.began)
	s.Cache = l.cleaner.state(v.Sample, l.scanner.lastRemoval)
	s.ScanningAllSince = l.scanner.allSince
	s.QueuedOwners = *l.manager.queuedOwners.Load()
	s.Tasks = make([]Task, len(tasks))
	for i, t := range tasks {
		s.Tasks[i] = l.scanner.describe(t)
	}
	l.delays.update(&s)
	s.DelayCaused = l.delays.total
	return s
}

func (l *loop) recordShortage(s *State) {
	if !s.isShort() {
		delete(l.shortages, s.Device)
		return
	}
	l.shortAt = s.Now
	current := l.shortages[s.Device]
	if !s.WasShort {
		current.began = s.Now
	}
	if s.below(levelMinimum) {
		current.belowMinimumAt = s.Now
	}
	l.shortages[s.Device] = current
}

// report tells the agent why it must stop taking tasks, or that the disks are fine again. It does not pass on a problem
// whose message has changed only in its details, because each new message would cost a write to the cluster's Raft log.
func (l *loop) report(p problem) {
	if p.kind == l.reported {
		return
	}
	l.reported = p.kind
	l.manager.cfg.Log.Warn("free disk space", "unfit", cmp.Or(p.reason, "no longer"))
	l.node.SetUnhealthy(p.reason)
}

// pauseFor returns how long to wait before the free space of a disk is measured again.
func (l *loop) pauseFor(v volume) time.Duration {
	switch {
	case slices.ContainsFunc(l.reservations, func(r *Reservation) bool { return v.holds(r) }):
		return min(slowPause, timeToWrite(v.headroom(levelEarlyCleanup), fastPause))
	case !v.hasContainers:
		return longestPause
	case len(l.scanner.attempts) > 0:
		return min(
			timeToWrite(v.headroom(levelEarlyCleanup), slowPause),
			timeToWrite(v.headroom(levelMinimum), fastPause),
		)
	}
	return timeToWrite(v.headroom(levelMinimum), slowPause)
}

// timeToWrite returns how long a program needs to write the given number of bytes at the highest assumed speed, 4
// GiB/s. The second argument is a lower bound for the result, and the upper bound is one second.
func timeToWrite(bytes int64, shortest time.Duration) time.Duration {
	seconds := min(float64(bytes)/writeSpeed, longestPause.Seconds())
	return max(time.Duration(seconds*float64(time.Second)), shortest)
}
