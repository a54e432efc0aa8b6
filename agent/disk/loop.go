package disk

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"ecs/internal/task"
)

// These constants set the pause between two checks of a disk's free space. The agent assumes that a program writes at
// most writeSpeed bytes per second. It checks again by the time such a program could exceed its task's disk limit, or
// could bring the free space down to a level at which the agent must act.
//
// The pause is at most longestPause. It is at least fastPause while something could fill the disk: a running task, or a
// writer that has reserved space, such as an image download. Otherwise it is at least slowPause.
const (
	writeSpeed   = 4 << 30
	longestPause = time.Second
	slowPause    = 100 * time.Millisecond
	fastPause    = 20 * time.Millisecond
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
	counter      counter
	cleaner      cleaner
	history      history
	delays       delays
	// shortages has an entry for each disk that has less free space than tasks need. The key is the device number.
	shortages map[uint64]shortage
	reported  health
	// reporting is locked while Manager.DiskUse measures an attempt's files, so that only one such measurement runs at
	// a time.
	reporting sync.Mutex
}

// shortage describes a period in which a disk has less free space than tasks need.
type shortage struct {
	began        time.Time
	belowShortAt time.Time // belowShortAt is when the free space was last too low to accept new tasks (levelShort).
}

// health summarizes whether the node is unhealthy because of its disks. It is used to detect changes worth reporting.
type health struct {
	unhealthy bool
	// short is true if a disk has less free space than tasks need. The node can be unhealthy even if short is false.
	// That happens while the agent makes room for an image or for input files by ending a task or by blocking a
	// sandbox's writes.
	short bool
}

func newLoop(ctx context.Context, m *Manager, node Node) *loop {
	l := &loop{ctx: ctx, manager: m, node: node, timer: time.NewTimer(0), shortages: map[uint64]shortage{}}
	l.delays = newDelays()
	l.counter = counter{
		attempts: map[task.AttemptID]*tracked{},
		results:  make(chan count),
		slots:    make(chan struct{}, parallelCounts),
		workers:  &l.workers,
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
	if r.claim.Kind == Download {
		return v.hasContainers
	}
	return slices.Contains(v.dirs, r.claim.Dir)
}

// sample measures each disk of the agent once. It skips a disk that cannot be measured, and does not report it as
// broken. That is left to the agent's health checks of the container engine and of its own state files (package
// journal).
func (l *loop) sample() (volumes []volume) {
	cfg := &l.manager.cfg
	containers, other := l.node.EngineDirs()
	nodeDirs := slices.Compact([]string{containers, other, cfg.DataDir})
	dirs := slices.Clone(nodeDirs)
	for _, r := range l.reservations {
		if r.claim.Kind != Download && !slices.Contains(dirs, r.claim.Dir) {
			dirs = append(dirs, r.claim.Dir)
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
	reason, pause := "", longestPause
	for _, v := range volumes {
		var tasks []*tracked
		if v.hasContainers {
			l.counter.observe(v.Sample)
			tasks = l.trackTasks()
		}
		reason = cmp.Or(reason, l.decideFor(v, tasks))
		if v.hasContainers {
			headroom := enforcer{&l.counter}.enforceLimits(l.ctx)
			l.counter.startDueCounts(l.ctx)
			pause = min(pause, timeToWrite(headroom, slowPause))
		}
		pause = min(pause, l.pauseFor(v))
	}
	l.setUnhealthy(reason)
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

// decideIfLow calls decide to bring l.history up to date. It does nothing if all disks have plenty of space, because
// the history records only low space.
func (l *loop) decideIfLow() {
	if slices.ContainsFunc(l.sample(), func(v volume) bool { return v.below(levelLow) }) {
		l.decide()
	}
}

// trackTasks asks the node for the attempts whose containers have not been removed yet. It updates l.counter.attempts
// from the result, and returns those attempts.
func (l *loop) trackTasks() []*tracked {
	if attempts, err := l.node.Attempts(); err == nil {
		l.counter.update(attempts)
	}
	tasks := make([]*tracked, 0, len(l.counter.attempts))
	for _, t := range l.counter.attempts {
		tasks = append(tasks, t)
	}
	return tasks
}

// find returns the attempt with the given ID, or nil if there is none. It refreshes the list of attempts if necessary,
// so it also finds an attempt that has only just started.
func (l *loop) find(id task.AttemptID) *tracked {
	if t := l.counter.attempts[id]; t == nil || t.Container == nil {
		l.trackTasks()
	}
	return l.counter.attempts[id]
}

// decideFor calls Decide for one disk and carries out the actions. It returns why the node must stop taking tasks, or
// "" if this disk gives no reason to stop.
func (l *loop) decideFor(v volume, tasks []*tracked) (unhealthy string) {
	held := slices.DeleteFunc(slices.Clone(l.reservations), func(r *Reservation) bool { return !v.holds(r) })
	s := l.stateOf(v, held, tasks)
	actions := Decide(s)

	if v.decidesHealth {
		l.recordShortage(&s)
	}
	if v.hasContainers {
		l.history.record(&s)
		l.counter.keepUpToDate(hasStep(actions, CountFiles))
		l.manager.setRemovalsNeeded(hasStep(actions, RemoveContainers))
	}
	for _, a := range actions {
		switch a.Step {
		case RemoveIdleImage, DropPartial, RemoveImage:
			l.cleaner.start(l.ctx, a.Step, v.Sample)
		case RevokeCopy, RevokeDownload:
			held[a.Index].revoke(a.Err)
		case Answer:
			r := held[a.Index]
			if !r.claim.granted() {
				r.Available = s.Free.minus(s.at(levelReserve)).minus(s.reservedByOthers(&s.Reservations[a.Index]))
			}
			r.respond(a.Err)
		case StopTakingTasks:
			if v.decidesHealth {
				unhealthy = a.Reason
			}
		case BlockSandbox:
			enforcer{&l.counter}.blockForNode(l.ctx, tasks[a.Index], a.Resource)
		case EndTask:
			enforcer{&l.counter}.endForNode(tasks[a.Index], a.Reason)
		}
	}
	return unhealthy
}

// stateOf builds the State from which Decide chooses the actions for the disk v. If v holds the containers, stateOf
// also updates l.counter and l.delays.
func (l *loop) stateOf(v volume, held []*Reservation, tasks []*tracked) State {
	s := State{Sample: v.Sample, Now: time.Now()}
	current, wasShort := l.shortages[v.Device]
	s.WasShort = wasShort
	s.BelowShortAt = current.belowShortAt
	for _, r := range held {
		s.Reservations = append(s.Reservations, r.claim)
	}
	if !v.hasContainers {
		return s
	}
	l.counter.setShort(s.isShort())
	s.WasFull = wasShort && !l.history.fullAt.Before(current.began)
	s.Cache = l.cleaner.state(v.Sample, l.counter.lastRemoval)
	s.CountingSince = l.counter.since
	s.QueuedOwners = *l.manager.queuedOwners.Load()
	s.Tasks = make([]Task, len(tasks))
	for i, t := range tasks {
		s.Tasks[i] = l.counter.describe(t)
	}
	l.delays.update(&s)
	s.Delays = l.delays.total
	return s
}

func (l *loop) recordShortage(s *State) {
	if !s.isShort() {
		delete(l.shortages, s.Device)
		return
	}
	current := l.shortages[s.Device]
	if !s.WasShort {
		current.began = s.Now
	}
	if s.below(levelShort) {
		current.belowShortAt = s.Now
	}
	l.shortages[s.Device] = current
}

// setUnhealthy tells the node why its disks make it unhealthy. An empty reason means that they do not. A call is
// ignored if only the text of the reason has changed, for example the number of free bytes in it. Otherwise each new
// text would cost a write to the cluster's Raft log.
func (l *loop) setUnhealthy(reason string) {
	now := health{unhealthy: reason != "", short: len(l.shortages) > 0}
	if now == l.reported {
		return
	}
	l.reported = now
	l.manager.cfg.Log.Warn("free disk space", "unfit", cmp.Or(reason, "no longer"))
	l.node.SetUnhealthy(reason)
}

// pauseFor returns how long to wait before the free space of a disk is measured again.
func (l *loop) pauseFor(v volume) time.Duration {
	switch {
	case slices.ContainsFunc(l.reservations, func(r *Reservation) bool { return v.holds(r) }):
		return min(slowPause, timeToWrite(v.headroom(levelEarly), fastPause))
	case !v.hasContainers:
		return longestPause
	case len(l.counter.attempts) > 0:
		return min(timeToWrite(v.headroom(levelEarly), slowPause), timeToWrite(v.headroom(levelShort), fastPause))
	}
	return timeToWrite(v.headroom(levelShort), slowPause)
}

// timeToWrite returns how long it takes to write the given number of bytes at writeSpeed. The result is never less than
// the argument shortest, and never more than longestPause.
func timeToWrite(bytes int64, shortest time.Duration) time.Duration {
	seconds := min(float64(bytes)/writeSpeed, longestPause.Seconds())
	return max(time.Duration(seconds*float64(time.Second)), shortest)
}
