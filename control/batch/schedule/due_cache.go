package schedule

import (
	"maps"
	"sync"
	"time"

	"ecs/control/state"
	"ecs/internal/crontab"
)

// dueCache has the next due time of each schedule. The metrics and the overview look at the schedules of all owners,
// and computing the times of one owner's thousands of schedules can take longer than a scrape may.
type dueCache struct {
	mu      sync.Mutex
	known   map[scheduleName]dueEntry
	pruneAt int // the number of entries at which those of removed schedules are deleted
}

type scheduleName struct{ owner, name string }

type dueEntry struct {
	cron, zone    string
	times         *crontab.Times
	position, due time.Time
}

// next returns the due times of a schedule, and the first of them that it has not settled.
func (c *dueCache) next(sn *state.Snapshot, s *state.Schedule, now time.Time) (*crontab.Times, time.Time, error) {
	name, timing, position := scheduleName{s.Owner, s.Name}, s.Input.Timing, s.Position(now)
	c.mu.Lock()
	e := c.known[name]
	c.mu.Unlock()
	if e.cron == timing.Cron && e.zone == timing.TimeZone && e.position.Equal(position) {
		return e.times, e.due, nil
	}
	times, err := timesOf(s)
	if err != nil {
		return nil, time.Time{}, err
	}
	e = dueEntry{timing.Cron, timing.TimeZone, times, position, times.Next(position)}
	c.put(sn, name, e)
	return e.times, e.due, nil
}

func (c *dueCache) put(sn *state.Snapshot, name scheduleName, e dueEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.known == nil {
		c.known = make(map[scheduleName]dueEntry)
	}
	if len(c.known) >= c.pruneAt {
		maps.DeleteFunc(c.known, func(n scheduleName, _ dueEntry) bool { return sn.Schedules().Find(n.owner, n.name) == nil })
		c.pruneAt = 2 * len(c.known)
	}
	c.known[name] = e
}
