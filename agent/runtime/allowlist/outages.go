package allowlist

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"syscall"
	"time"

	"ecs/internal/task"
)

// overdueAfter is the time after which an unfinished lookup or dial is reported as failed. The report disappears if the
// lookup or dial succeeds later. Programs often give up and exit long before the agent's own timeouts expire.
const overdueAfter = 500 * time.Millisecond

// outages are the reasons which say that a host is allowed but could not be reached.
var outages = []task.HostRefusal{
	task.HostNotFound,
	task.HostDNSFailed,
	task.HostConnectionRefused,
	task.HostTimedOut,
	task.HostUnreachable,
}

func (r Refusal) isOutage() bool { return slices.Contains(outages, r.Reason) }

// beginTry records the start of a lookup or a dial. ifSilent is the reason to report if no response arrives. The caller
// must call end with the result of the lookup or dial, and end records the result if it is a failure.
func (p *policy) beginTry(host string, ifSilent task.HostRefusal) (end func(error)) {
	try := &Refusal{host, ifSilent, time.Now().Add(overdueAfter).UTC()}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tries[try] = true
	return func(err error) {
		switch {
		case err == nil, errors.As(err, new(refusedError)):
		case !errors.Is(err, context.Canceled):
			_ = p.refuse(host, outageOf(err))
		case time.Now().After(try.LastAt):
			_ = p.refuse(host, ifSilent)
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.tries, try)
	}
}

// unreached returns the recorded refusals together with the overdue lookups and dials. The most recent entry is last.
func (p *policy) unreached() []Refusal {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := slices.Clone(p.refused)
	now := time.Now()
	for try := range p.tries {
		if now.After(try.LastAt) {
			all = append(all, *try)
		}
	}
	slices.SortStableFunc(all, func(a, b Refusal) int { return a.LastAt.Compare(b.LastAt) })
	var kept []Refusal
	for _, r := range all {
		kept = withRefusal(kept, r)
	}
	return kept
}

// outageOf returns the reason to record for the error of a lookup or a dial.
func outageOf(err error) task.HostRefusal {
	switch {
	case isNotFound(err):
		return task.HostNotFound
	case errors.As(err, new(*net.DNSError)):
		return task.HostDNSFailed
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, syscall.ECONNRESET):
		return task.HostConnectionRefused
	case os.IsTimeout(err):
		return task.HostTimedOut
	}
	return task.HostUnreachable
}

// isNotFound reports whether a name server has answered that a name or its records do not exist.
func isNotFound(err error) bool {
	failure, ok := errors.AsType[*net.DNSError](err)
	return ok && failure.IsNotFound
}
