package disk

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"ecs/internal/task"
)

// The next sample is taken before a program that writes writeSpeed bytes per second could reach the next level, or its
// own limit. The pause between two samples is at most longestPause. It is at least fastPause while something writes to
// the disk, and at least slowPause otherwise and for a task's own limit.
const (
	writeSpeed   = 4 << 30
	longestPause = time.Second
	slowPause    = 100 * time.Millisecond
	fastPause    = 20 * time.Millisecond
)

// loop is the state of Manager.Run. It turns samples into a State for Decide, and carries out the actions.
type loop struct {
	ctx     context.Context // ends when Run returns
	manager *Manager
	node    Node
	workers sync.WaitGroup

	timer *time.Timer
	due   time.Time // when the timer fires

	reservations reservations
	counter      counter
	cleaner      cleaner
	history      history
	delays       delays
	shortages    map[uint64]shortage // has an entry for the device of each disk that is short
	reported     health
	reporting    sync.Mutex // held during a count for DiskUse
}

// shortage records the times of a disk's current shortage.
type shortage struct {
	began        time.Time
	belowShortAt time.Time // see State.BelowShortAt
}

// health is the state of the node as far as its disks decide it.
type health struct {
	unhealthy bool
	short     bool // The node can also be unhealthy without a shortage, while a task gives way to a reservation.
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

// volume is a sampled disk with what is on it.
type volume struct {
	Sample
	hasContainers bool // It has the files of tasks and images.
	hasData       bool // It has Config.DataDir.
}

func (v volume) holds(k Kind) bool {
	if k == Download {
		return v.hasContainers
	}
	return v.hasData
}

// sample measures each disk of the agent once. A disk that cannot be measured is left out, because the health checks
// of the engine and the journal notice a broken disk.
func (l *loop) sample() (volumes []volume) {
	cfg := &l.manager.cfg
	containers, other := l.node.EngineDirs()
	for _, dir := range slices.Compact([]string{containers, other, cfg.DataDir}) {
		s, ok := cfg.Measure(dir)
		if !ok {
			continue
		}
		i := slices.IndexFunc(volumes, func(v volume) bool { return v.Device == s.Device })
		if i < 0 {
			i = len(volumes)
			volumes = append(volumes, volume{Sample: s})
		}
		volumes[i].hasContainers = volumes[i].hasContainers || dir == containers
		volumes[i].hasData = volumes[i].hasData || dir == cfg.DataDir
	}
	return volumes
}

// decide samples the disks, carries out what Decide returns for each, and sets the time of the next sample.
func (l *loop) decide() {
	volumes := l.sample()
	for _, r := range l.reservations {
		if !slices.ContainsFunc(volumes, func(v volume) bool { return v.holds(r.claim.Kind) }) {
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

// decideSoon brings the next sample forward. Many calls share one sample, whose cost grows with the number of tasks.
func (l *loop) decideSoon() {
	if time.Until(l.due) > fastPause {
		l.due = time.Now().Add(fastPause)
		l.timer.Reset(fastPause)
	}
}

// decideIfLow brings the history up to date. While the disks have plenty of space, that takes only a sample.
func (l *loop) decideIfLow() {
	if slices.ContainsFunc(l.sample(), func(v volume) bool { return v.below(levelLow) }) {
		l.decide()
	}
}

// trackTasks updates the list of the attempts and returns it.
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

// find returns an attempt, even if it has started since the last sample. It returns nil if there is no such attempt.
func (l *loop) find(id task.AttemptID) *tracked {
	if t := l.counter.attempts[id]; t == nil || t.Container == nil {
		l.trackTasks()
	}
	return l.counter.attempts[id]
}

// decideFor calls Decide for one disk and carries out the actions. It returns the reason of StopTakingTasks, or "".
func (l *loop) decideFor(v volume, tasks []*tracked) (unhealthy string) {
	held := slices.DeleteFunc(slices.Clone(l.reservations), func(r *Reservation) bool { return !v.holds(r.claim.Kind) })
	s := l.stateOf(v, held, tasks)
	actions := Decide(s)

	l.recordShortage(&s)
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
			unhealthy = a.Reason
		case BlockSandbox:
			enforcer{&l.counter}.blockForNode(l.ctx, tasks[a.Index], a.Resource)
		case EndTask:
			enforcer{&l.counter}.endForNode(tasks[a.Index], a.Reason)
		}
	}
	return unhealthy
}

// stateOf brings the loop's records up to date with a sample, and returns the argument for Decide.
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

// setUnhealthy reports a change of the node's health. The reason is not updated when only its numbers change, because
// the cluster commits every new text to its log.
func (l *loop) setUnhealthy(reason string) {
	now := health{unhealthy: reason != "", short: len(l.shortages) > 0}
	if now == l.reported {
		return
	}
	l.reported = now
	l.manager.cfg.Log.Warn("free disk space", "unfit", cmp.Or(reason, "no longer"))
	l.node.SetUnhealthy(reason)
}

// pauseFor returns how long the next sample of a disk can wait.
func (l *loop) pauseFor(v volume) time.Duration {
	switch {
	case slices.ContainsFunc(l.reservations, func(r *Reservation) bool { return v.holds(r.claim.Kind) }):
		return min(slowPause, timeToWrite(v.headroom(levelEarly), fastPause))
	case !v.hasContainers:
		return longestPause
	case len(l.counter.attempts) > 0:
		return min(timeToWrite(v.headroom(levelEarly), slowPause), timeToWrite(v.headroom(levelShort), fastPause))
	}
	return timeToWrite(v.headroom(levelShort), slowPause)
}

// timeToWrite returns how long a fast program needs to write so many bytes, but at least shortest and at most
// longestPause.
func timeToWrite(bytes int64, shortest time.Duration) time.Duration {
	seconds := min(float64(bytes)/writeSpeed, longestPause.Seconds())
	return max(time.Duration(seconds*float64(time.Second)), shortest)
}
