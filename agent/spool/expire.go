package spool

import (
	"container/list"
	"time"
)

// MaxAge is how long output is kept at most: no task's record is kept longer, and without
// it nobody can ask for the output.
const MaxAge = 7 * 24 * time.Hour

// reportedWithin is how long a result may take to reach the leader. The task's record counts
// its age from then, so the output is kept that much longer.
const reportedWithin = 15 * time.Minute

// KeepFor sets for how long the record of the task is kept, and with it the output. Call
// it before Finish. The default is MaxAge.
func (e *Entry) KeepFor(retention time.Duration) { e.record.keep = retention + reportedWithin }

// Expire removes output whose time to be kept is over, or that finished more than oldest ago. It
// also removes the windows of attached readers that have not reconnected.
func (s *Spool) Expire(now time.Time, oldest time.Duration) {
	var victims, rest []*record
	s.mu.Lock()
	for _, l := range []*list.List{&s.mu.inFiles, &s.mu.inMemory} {
		for e := l.Front(); e != nil; {
			r := e.Value.(*record)
			e = e.Next() // removeLocked removes the element
			if now.Sub(r.at) > min(r.keep, oldest) {
				s.removeLocked(r)
				victims = append(victims, r)
			} else {
				rest = append(rest, r)
			}
		}
	}
	s.mu.Unlock()
	dropAll(victims)
	for _, r := range rest {
		for _, st := range r.streams {
			if st.hasWindow() {
				st.dropUnwanted(now)
			}
		}
	}
}
