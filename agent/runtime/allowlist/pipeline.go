package allowlist

import "sync"

// maxPendingRequests is the largest number of unanswered HTTP requests that a pipeline keeps track of.
const maxPendingRequests = 1 << 14

// pipeline pairs the HTTP requests that were sent to one host with that host's responses. It is safe for concurrent
// use.
//
// A program may send requests for several hosts over one connection. It expects the responses in the order of its
// requests. The proxy may therefore switch to the next host only after the current host has sent exactly one complete
// response for each request.
type pipeline struct {
	// decided is closed once it is known whether the proxy may switch to another host. p.state is then final.
	decided chan struct{}

	mu sync.Mutex
	// pending has one element for each request without a complete response. The element is true for a HEAD request,
	// because the response to HEAD has no body, whatever its headers say.
	pending []bool
	// wantsSwitch is true once the proxy has read a request that it cannot send on the current host's connection.
	wantsSwitch bool
	state       pipelineState
}

type pipelineState int

const (
	// tracking is the initial state, in which the pipeline matches each response to its request.
	tracking pipelineState = iota
	// canSwitch means that the proxy may switch to another host. The current host has answered every request
	// completely, and no further data from it reaches the program.
	canSwitch
	// pinned means that the proxy must stay with the current host, because it can no longer match responses to
	// requests. The program's connection ends when the connection to that host ends.
	pinned
)

func newPipeline() *pipeline { return &pipeline{decided: make(chan struct{})} }

// update runs the given function with the lock held, and then recomputes and returns the pipeline's state. The states
// canSwitch and pinned are final. In those states, update only returns the state and does not run the function.
func (p *pipeline) update(change func()) pipelineState {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.state != tracking {
		return p.state
	}
	change()
	switch {
	case len(p.pending) > maxPendingRequests:
		p.state = pinned
	case p.wantsSwitch && len(p.pending) == 0:
		p.state = canSwitch
	}
	if p.state != tracking {
		close(p.decided)
	}
	return p.state
}

// expect records that a request needs a response. It must be called before the request is sent.
func (p *pipeline) expect(req *request) {
	p.update(func() { p.pending = append(p.pending, req.isHEAD) })
}

// copyResponses copies the host's responses to the program for as long as it can match each response to a request. It
// returns canSwitch if the host has answered every request and the proxy may now switch to another host. Otherwise it
// returns pinned, which means that the proxy must stay with this host.
func (p *pipeline) copyResponses(c *responseCopier) pipelineState {
	for state := tracking; state == tracking && c.more(); {
		var pending []bool
		p.update(func() { pending = p.pending })
		if len(pending) == 0 {
			break
		}
		if err := c.copyResponse(pending[0]); err != nil {
			break
		}
		state = p.update(func() { p.pending = p.pending[1:] })
	}
	return p.update(func() { p.state = pinned })
}

// requestSwitch prepares a switch to another host by waiting for the current host's outstanding responses. It returns
// the final state, canSwitch or pinned. Another goroutine must be running p.copyResponses.
func (p *pipeline) requestSwitch() pipelineState {
	p.update(func() { p.wantsSwitch = true })
	<-p.decided
	return p.state
}
