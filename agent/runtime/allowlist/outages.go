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

// overdueAfter is how long a DNS lookup or a dial may run before its host is reported as unreachable. The report is
// withdrawn if the lookup or dial succeeds later. The time is short, because programs often give up and exit long
// before the agent's own timeouts expire.
const overdueAfter = 500 * time.Millisecond

// outages lists the failure reasons for a host that is on the allowlist but could not be reached.
var outages = []task.HostRefusal{
	task.HostNotFound,
	task.HostDNSFailed,
	task.HostConnectionRefused,
	task.HostTimedOut,
	task.HostUnreachable,
}

func (r Refusal) isOutage() bool { return slices.Contains(outages, r.Reason) }

// trackPending records that a DNS lookup or a dial for host has begun. The caller must call the returned function with
// the error of that operation, or with nil. A failure adds the host to the task's list of refused hosts.
//
// If the operation takes longer than 500 ms (overdueAfter), the list already shows the host, with overdueReason as the
// reason. That entry disappears if the operation then succeeds, but stays if it is cancelled.
func (p *policy) trackPending(host string, overdueReason task.HostRefusal) (end func(error)) {
	provisional := &Refusal{host, overdueReason, time.Now().Add(overdueAfter).UTC()}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pending[provisional] = true
	return func(err error) {
		switch {
		case err == nil, errors.As(err, new(refusedError)):
		case !errors.Is(err, context.Canceled):
			_ = p.refuse(host, outageOf(err))
		case time.Now().After(provisional.LastAt):
			_ = p.refuse(host, overdueReason)
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.pending, provisional)
	}
}

// refusedHosts returns the hosts that were refused or could not be reached, with the most recent one last. It includes
// the hosts whose lookup or dial has been running for more than overdueAfter.
func (p *policy) refusedHosts() []Refusal {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := slices.Clone(p.refused)
	now := time.Now()
	for provisional := range p.pending {
		if now.After(provisional.LastAt) {
			all = append(all, *provisional)
		}
	}
	slices.SortStableFunc(all, func(a, b Refusal) int { return a.LastAt.Compare(b.LastAt) })
	var kept []Refusal
	for _, r := range all {
		kept = withRefusal(kept, r)
	}
	return kept
}

// outageOf classifies the error of a failed DNS lookup or connection attempt. The result is shown as the reason in the
// task's list of refused hosts.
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
