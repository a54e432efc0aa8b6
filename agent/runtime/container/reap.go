package container

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"ecs/internal/cgroup"
	"ecs/internal/task"
)

const (
	// maxRemovals is how many containers RemoveAll removes at once.
	maxRemovals = 4
	// manyRemovals is how many containers the engine removes in about a second.
	manyRemovals = 16
)

// Summary is a container in a listing.
type Summary struct {
	ID        string
	AttemptID task.AttemptID // with which it was built; zero if that is not known
	Exited    bool
}

// RemoveUnclaimed removes those of the containers that runtime.Runtime.Reap describes, and
// returns how many are gone. If quickly is set and there are many, it only kills them.
func (m *Manager) RemoveUnclaimed(ctx context.Context, found []Summary, keep func(task.AttemptID) bool, quickly bool) (int, error) {
	ids, unread := m.unclaimed(found, keep)
	if unread != nil {
		unread = fmt.Errorf("read the records of warm containers: %w", unread)
	}
	if quickly {
		ids = m.killIfMany(ctx, ids)
	}
	m.killFrozen(ctx, ids)
	gone, err := RemoveAll(ctx, ids, m.cfg.Driver.Remove)
	return gone, errors.Join(unread, err)
}

// Claims reports whether the ID is that of an attempt that is kept, or of a warm container that
// this process still has.
func (m *Manager) Claims(t task.AttemptID, keep func(task.AttemptID) bool) bool {
	if isWarmAttemptID(t) {
		_, known := m.owners.owner(t)
		return known
	}
	return keep(t)
}

// killIfMany kills the processes of containers if their removal would take seconds, as after a burst. It returns
// those that have to be removed now.
func (m *Manager) killIfMany(ctx context.Context, ids []string) []string {
	if len(ids) <= manyRemovals {
		return ids
	}
	groups := m.cgroups() // a container without a readable record is removed
	var all sync.WaitGroup
	for i, id := range ids {
		all.Go(func() {
			if cgroup.Kill(ctx, groups[id]) == nil {
				ids[i] = ""
			}
		})
	}
	all.Wait()
	return slices.DeleteFunc(ids, func(id string) bool { return id == "" })
}

// killFrozen kills those of the containers that an earlier process has left frozen. The engine does not know of
// that, and could wait for them in vain.
func (m *Manager) killFrozen(ctx context.Context, ids []string) {
	groups := sync.OnceValue(m.cgroups)
	for _, id := range ids {
		if dir := groups()[id]; cgroup.Frozen(dir) {
			soon, cancel := context.WithTimeout(ctx, killTimeout)
			_ = cgroup.Kill(soon, dir) // the removal reports a container that stays
			cancel()
		}
	}
}

// cgroups returns the cgroups of the containers that have a readable record, by id.
func (m *Manager) cgroups() map[string]string {
	groups := map[string]string{}
	_, _ = m.cfg.Dirs.eachRecord(func(task.AttemptID) bool { return true }, func(_ task.AttemptID, rec Record) { groups[rec.Container] = rec.Cgroup })
	return groups
}

// unclaimed returns the containers that belong to no attempt that is kept. The attempt of a
// container that was warm is either known to this process or recorded by an earlier one. If
// the records can't be read, such a container counts as claimed, because it may have an attempt.
func (m *Manager) unclaimed(found []Summary, keep func(task.AttemptID) bool) (ids []string, err error) {
	var recorded map[string]task.AttemptID // read once, if needed
	for _, c := range found {
		t, ok := c.AttemptID, c.AttemptID != task.AttemptID{}
		if ok && isWarmAttemptID(t) {
			owner, known := m.owners.owner(t)
			if known && owner == (task.AttemptID{}) {
				continue
			}
			if !known && recorded == nil && err == nil {
				recorded, err = m.cfg.Dirs.attemptsByContainer(keep)
			}
			if !known && err != nil {
				continue
			}
			switch {
			case !known:
				t, ok = recorded[c.ID]
			case !keep(owner):
				m.owners.remove(t) // if its removal fails now, the next Reap removes it
				ok = false
			default:
				t = owner
			}
		}
		if !ok || !keep(t) {
			ids = append(ids, c.ID)
		}
	}
	return ids, err
}

// RemoveAll removes containers, several at once, and returns how many are gone.
func RemoveAll(ctx context.Context, ids []string, remove func(context.Context, string) error) (int, error) {
	errs := make([]error, len(ids))
	slots := make(chan struct{}, maxRemovals)
	var all sync.WaitGroup
	for i, id := range ids {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			errs[i] = remove(ctx, id)
		})
	}
	all.Wait()
	gone := 0
	for _, err := range errs {
		if err == nil {
			gone++
		}
	}
	return gone, errors.Join(errs...)
}

// warmOwners knows the warm containers that this process made, and which attempt each one
// was bound to.
type warmOwners struct {
	mu     sync.Mutex
	owners map[task.AttemptID]task.AttemptID // zero while it has no attempt
}

// bind records the attempt of a warm container, or the zero ID for one that is about to be made.
func (p *warmOwners) bind(warm, owner task.AttemptID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.owners == nil {
		p.owners = map[task.AttemptID]task.AttemptID{}
	}
	p.owners[warm] = owner
}

// owner returns the attempt of a warm container, or the zero ID if it has none.
func (p *warmOwners) owner(warm task.AttemptID) (owner task.AttemptID, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	owner, known = p.owners[warm]
	return owner, known
}

func (p *warmOwners) remove(warm task.AttemptID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.owners, warm)
}
