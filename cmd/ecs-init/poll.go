package main

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// Indexes of what the loop waits for.
const (
	onLink = iota
	onAlarm
	onReaper
	onStage
	onStdout
	onStderr
	onStdin
	pollCount
)

// wait blocks until there is something to do, and does it.
func (p *pid1) wait(now time.Duration) error {
	if err := p.alarm.set(p.nextDeadline(now)); err != nil {
		return err
	}
	fds := p.pollFDs()
	if _, err := unix.Poll(fds[:], -1); err != nil {
		if err == unix.EINTR {
			return nil
		}
		return fmt.Errorf("poll: %w", err)
	}
	ready := func(place int) bool { return fds[place].Fd >= 0 && fds[place].Revents != 0 }
	if ready(onAlarm) {
		p.alarm.clear()
	}
	if ready(onStage) {
		p.stage.readMessages()
	}
	for i := range p.out {
		if ready(onStdout + i) {
			p.out[i].read(false)
		}
	}
	if ready(onStdin) {
		p.in.write()
	}
	if ready(onReaper) && !p.ended {
		p.stage.readMessages()
		p.ended = true
	}
	if ready(onLink) {
		p.receive()
	}
	return nil
}

// pollFDs returns what to wait for now. It leaves out descriptors that can't be
// processed, because poll would report their end again and again.
func (p *pid1) pollFDs() (fds [pollCount]unix.PollFd) {
	want := func(place, fd int, events int16, wanted bool) {
		fds[place] = unix.PollFd{Fd: -1}
		if wanted {
			fds[place] = unix.PollFd{Fd: int32(fd), Events: events}
		}
	}
	events := int16(unix.POLLIN)
	if len(p.link.pending) > 0 {
		events |= unix.POLLOUT
	}
	want(onLink, p.link.fd, events, p.link.fd >= 0)
	want(onAlarm, p.alarm.fd, unix.POLLIN, true)
	want(onReaper, p.reaper.wake, unix.POLLIN, !p.ended)
	events = 0 // only its end matters here; readMessages reads the rest
	if inGVisor {
		events = unix.POLLIN // otherwise gVisor does not report the end
	}
	want(onStage, p.stage.fd, events, p.stage.fd >= 0)
	for i := range p.out {
		s := &p.out[i]
		want(onStdout+i, s.fd, unix.POLLIN, s.fd >= 0 && len(s.space()) > 0)
	}
	want(onStdin, p.in.fd, unix.POLLOUT, p.in.hasData())
	return fds
}

// nextDeadline returns the next time at which something has to be done without an event.
func (p *pid1) nextDeadline(now time.Duration) time.Duration {
	next := p.lease.end
	if next <= now {
		next += resultTimeout
	}
	if limit, limited := p.runLimit(); limited {
		if now >= limit {
			limit += p.request.Grace
		}
		if limit > now {
			next = min(next, limit)
		}
	}
	if p.link.fd < 0 {
		next = min(next, max(p.redialAt, now))
	}
	return next
}
