package allowlist

import "sync"

// maxAwaited is the largest number of unanswered HTTP requests that a pipeline keeps track of.
const maxAwaited = 1 << 14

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
	// awaited has one element for each request without a complete response. The element is true for a HEAD request,
	// because the response to HEAD has no body, whatever its headers say.
	awaited []bool
	// leaving is true if the program's next request is not for the current host, so the proxy wants to switch.
	leaving bool
	state   pipelineState
}

type pipelineState int

const (
	// The state "tracking" is the initial one. The pipeline is matching each response to its request.
	tracking pipelineState = iota
	// The state "left" means that the proxy is done with the host and may switch to another one. The host has answered
	// every request completely, and no further data from it reaches the program.
	left
	// The state "bound" means that the proxy must stay with the current host, because it can no longer match responses
	// to requests. The program's connection ends when the connection to that host ends.
	bound
)

func newPipeline() *pipeline { return &pipeline{decided: make(chan struct{})} }

// update calls the function change with the lock held, and returns the resulting state. Once the pipeline has reached a
// final state (any state but tracking), update just returns that state.
func (p *pipeline) update(change func()) pipelineState {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.state != tracking {
		return p.state
	}
	change()
	switch {
	case len(p.awaited) > maxAwaited:
		p.state = bound
	case p.leaving && len(p.awaited) == 0:
		p.state = left
	}
	if p.state != tracking {
		close(p.decided)
	}
	return p.state
}

// expect records that a request needs a response. It must be called before the request is sent.
func (p *pipeline) expect(req *request) {
	p.update(func() { p.awaited = append(p.awaited, req.isHEAD) })
}

// follow copies the host's responses to the program for as long as it can match them to requests. It returns the state
// "left" if the proxy may then switch to another host, and the state "bound" if it may not.
func (p *pipeline) follow(c *responseCopier) pipelineState {
	for state := tracking; state == tracking && c.more(); {
		var awaited []bool
		p.update(func() { awaited = p.awaited })
		if len(awaited) == 0 {
			break
		}
		if err := c.copyResponse(awaited[0]); err != nil {
			break
		}
		state = p.update(func() { p.awaited = p.awaited[1:] })
	}
	return p.update(func() { p.state = bound })
}

// leave prepares a switch to another host by waiting for the current host's outstanding responses. It returns the state
// "left" if the proxy may now switch, and the state "bound" if it may not. Another goroutine must be running p.follow,
// which copies the responses.
func (p *pipeline) leave() pipelineState {
	p.update(func() { p.leaving = true })
	<-p.decided
	return p.state
}
