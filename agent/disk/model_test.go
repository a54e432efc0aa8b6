package disk

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"ecs/internal/task"
)

// model simulates a disk with random contents. It carries out the actions of Decide with simulated delays, and does no
// I/O.
type model struct {
	random *rand.Rand
	now    time.Time
	size   Amount

	foreign      Amount   // foreign is the size of the files that do not belong to the agent or its tasks.
	partial      Amount   // partial is the size of the layers that failed downloads have left.
	unused       []Amount // unused holds the size of each image that no task uses.
	tasks        []*modelTask
	reservations []*modelReservation
	queued       []string

	running          Step
	lastProgress     time.Time
	short            bool
	belowMinimumAt   time.Time
	wasFull          bool
	delays           delays
	scanningAllSince time.Time
}

type modelTask struct {
	Task
	// files is the real size of the task's files. Decide sees only the size at the last scan, Task.Written.
	files Amount
	// scanTakes is how long it takes to scan the task's files. A scan never times out in the model.
	scanTakes time.Duration
	// cleansUp is true if the task deletes its files once it is blocked from writing.
	cleansUp bool
}

type modelReservation struct {
	ReservationState
	files Amount // files is how much of the requested disk space has already been filled.
}

var modelOwners = []string{"ann", "bob", "cat"}

func newModel(seed uint64) *model {
	r := rand.New(rand.NewPCG(seed, 99))
	m := &model{random: r, now: time.Unix(1e9, 0)}
	m.delays = newDelays()
	m.size.Bytes = []int64{1 << 30, 20 << 30, 2 << 40}[r.IntN(3)]
	if r.IntN(5) > 0 {
		m.size.Inodes = m.size.Bytes >> 14
	}
	if r.IntN(3) == 0 {
		m.partial = m.someAmount()
	}
	for range r.IntN(4) {
		m.unused = append(m.unused, m.someAmount())
	}
	layers := []Layer{{"a", m.someAmount()}, {"b", m.someAmount()}, {"c", m.someAmount()}}
	for i := range r.IntN(7) {
		m.addTask(i, layers)
	}
	for range r.IntN(4) {
		m.addReservation()
	}
	m.queued = modelOwners[:r.IntN(3)]

	// Fill the rest of the disk with files that do not belong to the agent or its tasks. Leave only a small random
	// amount of either bytes or inodes free.
	empty := Sample{Size: m.size}
	rest := m.sample().Free.minus(empty.at(level(3 * r.Float64() * r.Float64())))
	if m.size.Inodes > 0 && r.IntN(2) == 0 {
		m.foreign.Inodes = rest.Inodes
	} else {
		m.foreign.Bytes = rest.Bytes
	}
	return m
}

// someAmount returns a random amount of disk space. It is at most levelMinimum, and usually much less.
func (m *model) someAmount() Amount {
	part := func() Amount { return Sample{Size: m.size}.at(level(m.random.Float64() * m.random.Float64())) }
	return Amount{Bytes: part().Bytes, Inodes: part().Inodes}
}

func (m *model) addTask(number int, layers []Layer) {
	r := m.random
	t := &modelTask{files: m.someAmount().times(float64(r.IntN(3)))}
	t.ID = task.AttemptID{Task: task.ID(fmt.Sprint(number))}
	t.Owner = modelOwners[r.IntN(len(modelOwners))]
	t.HasImage = true
	t.WithinLimit = r.IntN(3) == 0
	t.IsSandbox = r.IntN(2) == 0
	t.Layers = layers[r.IntN(len(layers)):][:r.IntN(2)]
	t.scanTakes = time.Duration(r.IntN(5)) * time.Second
	t.cleansUp = r.IntN(3) == 0
	m.tasks = append(m.tasks, t)
}

func (m *model) addReservation() {
	r := m.random
	c := &modelReservation{}
	c.Kind = Kind(r.IntN(3))
	c.Owner = modelOwners[r.IntN(len(modelOwners))]
	c.Need = m.someAmount()
	c.LastResort = r.IntN(2) == 0
	c.Overflowed = c.Kind == Download && r.IntN(4) == 0
	if r.IntN(2) == 0 {
		c.WaitingSince = m.now
	} else {
		c.GrantedAt = m.now
		c.files = m.someAmount()
	}
	m.reservations = append(m.reservations, c)
}

func (m *model) sample() Sample {
	used := m.foreign.plus(m.partial)
	for _, image := range m.unused {
		used = used.plus(image)
	}
	for _, c := range m.reservations {
		used = used.plus(c.files)
	}
	for _, t := range m.tasks {
		used = used.plus(t.files)
	}
	for _, l := range m.layersInUse() {
		used = used.plus(l)
	}
	return Sample{Dir: "/d", Size: m.size, Free: m.size.minus(used)}
}

func (m *model) layersInUse() map[string]Amount {
	all := map[string]Amount{}
	for _, t := range m.tasks {
		for _, l := range t.Layers {
			all[l.Dir] = l.Size
		}
	}
	return all
}

func (m *model) state() State {
	s := State{Sample: m.sample(), Now: m.now, WasShort: m.short, WasFull: m.wasFull}
	s.ScanningAllSince = m.scanningAllSince
	s.QueuedOwners = m.queued
	s.BelowMinimumAt = m.belowMinimumAt
	s.DelayCaused = m.delays.total
	s.Cache = CacheState{Partial: !m.partial.isZero(), Unused: len(m.unused) > 0, Running: m.running}
	s.Cache.LastProgress = m.lastProgress
	for _, c := range m.reservations {
		s.Reservations = append(s.Reservations, c.ReservationState)
	}
	for _, t := range m.tasks {
		t.SizeIsStale = !t.ended() && (m.scanningAllSince.IsZero() || m.now.Sub(m.scanningAllSince) < t.scanTakes)
		if !t.SizeIsStale {
			t.Written = t.files
		}
		s.Tasks = append(s.Tasks, t.Task)
	}
	return s
}

// apply carries out the actions that Decide has returned for the state s, and advances the model's clock.
func (m *model) apply(s State, actions []Action) {
	m.short = s.isShort()
	m.wasFull = m.short && (m.wasFull || s.below(levelFull))
	if s.below(levelMinimum) {
		m.belowMinimumAt = m.now
	}
	m.delays.update(&s)
	m.finishEarlierActions()
	scanning := false
	for _, a := range actions {
		switch a.Step {
		case DropPartial, RemoveImage:
			m.running = a.Step
		case RevokeSaveCopy, RevokeDownload:
			m.reservations[a.Index].RevokedAt = m.now
		case Answer:
			m.reservations[a.Index].recordAnswer(a.Err, m.now)
		case ScanFiles:
			scanning = true
		case BlockSandbox:
			m.tasks[a.Index].EvictionBegan = m.now
		case EndTask:
			m.tasks[a.Index].EvictionBegan = m.now
			m.tasks[a.Index].EndedAt = m.now
		}
	}
	if !scanning {
		m.scanningAllSince = time.Time{}
	} else if m.scanningAllSince.IsZero() {
		m.scanningAllSince = m.now
	}
	m.now = m.now.Add(time.Duration(500+m.random.IntN(3000)) * time.Millisecond)
	m.endReservations()
	m.updateTasks()
}

func (m *model) finishEarlierActions() {
	switch m.running {
	case DropPartial:
		m.partial = Amount{}
	case RemoveImage:
		m.unused = m.unused[1:]
		m.lastProgress = m.now
	}
	m.running = 0
}

// endReservations removes the reservations that were refused or revoked. It also removes those that were granted more
// than 20 seconds ago, because the model assumes that their writes are finished.
func (m *model) endReservations() {
	m.reservations = slices.DeleteFunc(m.reservations, func(c *modelReservation) bool {
		done := c.granted() && m.now.Sub(c.GrantedAt) > 20*time.Second
		if c.Kind == Download && (done || c.revoked()) {
			m.partial = m.partial.plus(c.files)
		}
		return done || c.revoked() || !c.granted() && !c.waiting()
	})
}

func (m *model) updateTasks() {
	before := m.layersInUse()
	m.tasks = slices.DeleteFunc(m.tasks, func(t *modelTask) bool {
		return t.ended() && m.now.Sub(t.EndedAt) > 4*time.Second
	})
	after := m.layersInUse()
	for _, dir := range []string{"a", "b", "c"} {
		_, stillUsed := after[dir]
		if size, wasUsed := before[dir]; wasUsed && !stillUsed {
			m.unused = append(m.unused, size)
		}
	}
	for _, t := range m.tasks {
		if t.isBeingEvicted() && !t.ended() && t.cleansUp {
			t.files = Amount{}
		}
		if m.scanningAllSince.IsZero() && !t.ended() {
			t.EvictionBegan = time.Time{}
		}
	}
}

// usageByOwner returns how many bytes or inodes each owner's running tasks really occupy. It is independent of the
// production code in usage.go, so that the tests can check that code.
func (m *model) usageByOwner(r Resource) map[string]int64 {
	held := map[string]int64{}
	users := map[string][]string{}
	for _, t := range m.tasks {
		for _, l := range t.Layers {
			users[l.Dir] = append(users[l.Dir], t.Owner)
		}
	}
	for _, t := range m.tasks {
		if t.ended() {
			continue
		}
		held[t.Owner] += t.files.of(r)
		for _, l := range t.Layers {
			if !slices.ContainsFunc(users[l.Dir], func(owner string) bool { return owner != t.Owner }) {
				held[t.Owner] += l.Size.of(r) / int64(len(users[l.Dir]))
			}
		}
	}
	return held
}
