package allowlist

import "sync"

// maxAwaited is the largest number of unanswered HTTP requests that a pipeline keeps track of.
const maxAwaited = 1 << 14

// pipeline pairs the HTTP requests that were sent to one host with that host's responses. It is safe for concurrent
// use.
//
// A program may send requests for several hosts over one connection, and matches the responses to them only by their
// order. The proxy may therefore switch to the next host only after each request has got exactly one complete response.
type pipeline struct {
	// decided is closed when the field state changes to its final value, left or bound.
	decided chan struct{}

	mu sync.Mutex
	// awaited has one element for each request without a complete response. The element is true for a HEAD request.
	awaited []bool
	// leaving is true if the program's next request does not go to the current host.
	leaving bool
	state   pipelineState
}

type pipelineState int

const (
	// tracking means that the pipeline still pairs responses with requests.
	tracking pipelineState = iota
	// left means that the host has answered every request completely, so the proxy may switch to another host. No
	// further data from the old host reaches the program.
	left
	// bound means that the proxy can no longer switch to another host. The program's connection ends when the
	// connection to the current host ends.
	bound
)

func newPipeline() *pipeline { return &pipeline{decided: make(chan struct{})} }

// update calls change with the lock held, and returns the resulting state. If the state is already final (left or
// bound), update does not call change.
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

// follow copies the host's responses to the program for as long as it can pair them with requests. It returns the
// pipeline's final state, which says whether the proxy may switch to another host (left) or not (bound).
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

// leave waits for the outstanding responses. It returns left if the proxy may now switch to another host, and bound if
// not. Another goroutine must be copying the responses with the method follow.
func (p *pipeline) leave() pipelineState {
	p.update(func() { p.leaving = true })
	<-p.decided
	return p.state
}
