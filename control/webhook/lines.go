package webhook

import "time"

// The limits on calls. A receiver is the host and port of a URL.
const (
	// callsToReceiver is how many calls of one owner a receiver gets at once.
	callsToReceiver = 32
	// callsOfOwner is how many calls of one owner are made at once.
	callsOfOwner = 512
	// callsOfAll is divided equally among the owners who have calls. An owner gets its share at once,
	// so the total is higher until the calls end that others began with a larger share.
	callsOfAll = 2048
	// quickCall is the time within which a call ends if its receiver counts as quick.
	quickCall = 5 * time.Second
)

// lines holds the jobs of one owner that are due, in one line for each receiver, and decides
// which call is made next. It is not safe for concurrent use.
type lines struct {
	calls      int
	byReceiver map[string]*line // those with a call or a job
	turns      []*line          // those with a job, in the order in which they are served
}

type line struct {
	calls int
	quick bool // its last call has ended within quickCall
	jobs  []*job
}

// mayCall reports whether the line gets another call while its owner makes calls of at most limit.
// Receivers that are not known to be quick stop at a quarter of the limit, so that they can't hold
// up the quick ones. The last quarter is for receivers without a call, because quick ones can begin to hang.
func (l *line) mayCall(calls, limit int) bool {
	switch {
	case l.calls == 0:
		return true
	case l.quick:
		return l.calls < callsToReceiver && calls < limit*3/4
	}
	return l.calls < callsToReceiver && calls < limit/4
}

func newLines() *lines { return &lines{byReceiver: make(map[string]*line)} }

// add puts a job at the end of its receiver's line.
func (ls *lines) add(j *job) {
	l := ls.byReceiver[j.receiver]
	if l == nil {
		l = new(line)
		ls.byReceiver[j.receiver] = l
	}
	if len(l.jobs) == 0 {
		ls.turns = append(ls.turns, l)
	}
	l.jobs = append(l.jobs, j)
}

// next takes a job whose call may begin now, or returns nil. Call ended after that call. owners is
// how many owners have calls or jobs, including this one.
func (ls *lines) next(owners int) *job {
	limit := max(1, min(callsOfOwner, callsOfAll/owners))
	if ls.calls >= limit {
		return nil
	}
	for range ls.turns { // it passes over only lines with a call, and there are few of those
		l := ls.turns[0]
		ls.turns = ls.turns[1:]
		var j *job
		if l.mayCall(ls.calls, limit) {
			j, l.jobs[0], l.jobs = l.jobs[0], nil, l.jobs[1:]
			l.calls++
			ls.calls++
		}
		if len(l.jobs) > 0 {
			ls.turns = append(ls.turns, l)
		}
		if j != nil {
			return j
		}
	}
	return nil
}

// ended counts the end of a job's call.
func (ls *lines) ended(j *job, quick bool) {
	l := ls.byReceiver[j.receiver]
	l.quick = quick
	l.calls--
	ls.calls--
	if l.calls == 0 && len(l.jobs) == 0 {
		delete(ls.byReceiver, j.receiver)
	}
}

// idle reports whether there is neither a call nor a job.
func (ls *lines) idle() bool { return len(ls.byReceiver) == 0 }
