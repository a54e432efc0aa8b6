package docker

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime/direct"
	"ecs/internal/cgroup"
	"ecs/internal/task"
)

const (
	// removeWithin limits the retries of one removal if the caller's context does not.
	removeWithin = 2 * time.Minute
	firstPause   = 100 * time.Millisecond
	longestPause = 5 * time.Second
	// exitNoticeTimeout is how long the engine may take to notice that a container has
	// ended, before the container is removed as a running one. It normally takes 50 ms.
	exitNoticeTimeout = 5 * time.Second
	// maxRemovals is how many containers Reap removes at once.
	maxRemovals = 4
	// manyRemovals take the engine about a second.
	manyRemovals = 16
)

// remove removes a container in any state, with its volumes. It retries until the
// container is gone or ctx ends, because a busy mount or another removal in progress will
// pass.
func (r *Runtime) remove(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, removeWithin)
	defer cancel()
	if _, isDirect := attemptIDOfDir(id); isDirect { // whoever knows such an id has found the directory
		return r.removeDirect(ctx, direct.At(filepath.Join(*r.direct.used.Load(), id)))
	}
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		err := r.call(ctx, "remove", longCall, func(ctx context.Context) error {
			return r.client.ContainerRemove(ctx, id, container.RemoveOptions{Force: true, RemoveVolumes: true})
		})
		if err == nil || errdefs.IsNotFound(err) {
			return nil
		}
		if !sleep(ctx, pause) {
			r.cfg.Metrics.IncrCounter(metricLeaked, 1)
			return fmt.Errorf("remove container %s: %w", short(id), err)
		}
	}
}

// Reap implements runtime.Runtime.
func (r *Runtime) Reap(ctx context.Context, keep func(task.AttemptID) bool) (int, error) {
	r.dropTemplates(ctx, nil)
	containers, templates, err := r.list(ctx)
	if err != nil {
		return 0, err
	}
	unclaimed, unread := r.unclaimed(containers, keep)
	if unread != nil {
		unread = fmt.Errorf("read the records of warm containers: %w", unread)
	}
	needed := r.neededTemplates(keep)
	if !r.reaped.Swap(true) && r.dirs.hasAttempts() {
		// The leases of adopted attempts are renewed only after the first call, so it leaves what takes long to the next.
		unclaimed, needed = r.killIfMany(ctx, unclaimed), func(task.AttemptID) bool { return true }
	}
	gone, err := r.removeAll(ctx, unclaimed)
	err = errors.Join(unread, err, r.reapTemplates(ctx, templates, needed))
	if left := r.dirs.sweep(func(t task.AttemptID) bool {
		if isTemplateAttemptID(t) {
			return needed(t)
		}
		if isWarmAttemptID(t) {
			_, parked := r.warm.owner(t)
			return parked
		}
		return keep(t)
	}); left != nil {
		err = errors.Join(err, fmt.Errorf("remove directories of attempts: %w", left))
	}
	return gone, err
}

// list returns this agent's containers, however they were started, and its templates.
func (r *Runtime) list(ctx context.Context) (containers, templates []container.Summary, err error) {
	var found []container.Summary
	err = r.call(ctx, "list", shortCall, func(ctx context.Context) (err error) {
		found, err = r.client.ContainerList(ctx, container.ListOptions{All: true, Filters: r.ownFilter()})
		return err
	})
	if err == nil {
		containers, err = r.listDirect(ctx)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("list containers: %w", err)
	}
	for _, c := range found {
		if t, _ := attemptIDOf(c.Labels); isTemplateAttemptID(t) { // not by labelTemplate, which an image can set
			templates = append(templates, c)
		} else {
			containers = append(containers, c)
		}
	}
	return containers, templates, nil
}

// killIfMany kills the processes of containers if their removal would take seconds, as after a burst. It returns
// those that have to be removed now.
func (r *Runtime) killIfMany(ctx context.Context, ids []string) []string {
	if len(ids) <= manyRemovals {
		return ids
	}
	groups := map[string]string{} // a container without a readable record is removed
	_ = r.dirs.eachRecord(func(task.AttemptID) bool { return true }, func(_ task.AttemptID, rec record) { groups[rec.Container] = rec.Cgroup })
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

// unclaimed returns the containers without an attempt for which keep returns true. The
// attempt of a container that was warm is known to this process, or recorded by an
// earlier one. If the records can't be read, such a container is left out, because it may
// have an attempt.
func (r *Runtime) unclaimed(found []container.Summary, keep func(task.AttemptID) bool) (ids []string, err error) {
	var recorded map[string]task.AttemptID // read once, if needed
	for _, c := range found {
		t, ok := attemptIDOf(c.Labels)
		if ok && isWarmAttemptID(t) {
			owner, known := r.warm.owner(t)
			if known && owner == (task.AttemptID{}) {
				continue
			}
			if !known && recorded == nil && err == nil {
				recorded, err = r.dirs.owners(keep)
			}
			if !known && err != nil {
				continue
			}
			switch {
			case !known:
				t, ok = recorded[c.ID]
			case !keep(owner):
				r.warm.remove(t) // if its removal fails now, the next Reap removes it
				ok = false
			default:
				t = owner
			}
		}
		// Without a valid token in its labels, it has no attempt.
		if !ok || !keep(t) {
			ids = append(ids, c.ID)
		}
	}
	return ids, err
}

// removeAll removes containers, several at once, and returns how many are gone.
func (r *Runtime) removeAll(ctx context.Context, ids []string) (int, error) {
	errs := make([]error, len(ids))
	slots := make(chan struct{}, maxRemovals)
	var all sync.WaitGroup
	for i, id := range ids {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			errs[i] = r.remove(ctx, id)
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

// sleep waits and reports whether the full time has passed.
func sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// boottime reads the clock of leases.
func boottime() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &now); err != nil {
		panic(err) // every Linux has this clock, and another one would make leases wrong
	}
	return time.Duration(now.Nano())
}

// short returns a container's id as the docker command shows it, and all of the id of one that is
// started directly.
func short(id string) string {
	if strings.Contains(id, ".") {
		return id
	}
	return id[:min(12, len(id))]
}
