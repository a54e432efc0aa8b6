package auth

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/wait"
)

// recordUseEvery is the least time between two log entries of one UseRecorder.
const recordUseEvery = time.Second

// UseRecorder keeps access.Key.LastUsed up to date. A node records each key at most once a day, and many keys in one
// log entry. Its methods may be called concurrently.
type UseRecorder struct {
	state Writer
	wake  chan struct{} // one slot: pending is not empty

	mu      sync.Mutex
	day     time.Time
	seen    map[string]bool // on that day
	pending map[string]bool // not recorded yet
}

// NewUseRecorder returns a UseRecorder, which records nothing until Run is called.
func NewUseRecorder(s Writer) *UseRecorder {
	return &UseRecorder{state: s, wake: make(chan struct{}, 1), seen: map[string]bool{}, pending: map[string]bool{}}
}

// Used notes that a request was made with a key. It does not block.
func (u *UseRecorder) Used(key string) {
	key = access.StoredKey(key) // there is no limit on the number of people
	today := access.DayOf(time.Now())
	u.mu.Lock()
	defer u.mu.Unlock()
	if !today.Equal(u.day) {
		u.day = today
		clear(u.seen)
	}
	if !u.seen[key] {
		u.seen[key], u.pending[key] = true, true
		wait.Notify(u.wake)
	}
}

// Run records the uses until ctx ends. Those that cannot be recorded, as without a leader, are tried again.
func (u *UseRecorder) Run(ctx context.Context) error {
	for wait.Signal(ctx, u.wake) == nil {
		if keys := u.take(); !u.record(ctx, keys) {
			u.putBack(keys)
		}
		_ = wait.Sleep(ctx, recordUseEvery) // the loop checks ctx
	}
	return ctx.Err()
}

// record reports whether the state now has today's use of the keys. It ignores the keys of an htpasswd file.
func (u *UseRecorder) record(ctx context.Context, keys []string) bool {
	sn, today := u.state.Snapshot(), access.DayOf(time.Now())
	var outdated []string
	for _, id := range keys {
		if k := sn.Key(id); k != nil && !k.LastUsed.Equal(today) {
			outdated = append(outdated, id)
		}
	}
	if len(outdated) == 0 {
		return true
	}
	if sn.LogVersion() < state.LogVersionKeyLifetimes {
		return false
	}
	return u.state.Change(ctx, state.NoteKeyUse{IDs: outdated}, "record the use of keys") == nil
}

func (u *UseRecorder) take() []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	keys := slices.Sorted(maps.Keys(u.pending))
	clear(u.pending)
	return keys
}

func (u *UseRecorder) putBack(keys []string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, key := range keys {
		u.pending[key] = true
	}
	wait.Notify(u.wake)
}
