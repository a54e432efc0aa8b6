package allowlist

import "sync"

// maxAwaited is how many requests without a response a pipeline keeps track of.
const maxAwaited = 1 << 14

// pipeline pairs the HTTP requests to one host with their responses. A program matches responses to requests only by
// their order. Its connection may therefore switch to another host only when each request has got exactly one complete
// response. A pipeline is safe for concurrent use.
type pipeline struct {
	decided chan struct{} // decided is closed when the state is no longer tracking.

	mu sync.Mutex
	// awaited has one element for each request without a complete response. The element is true for a HEAD request.
	awaited []bool
	// leaving is true if the program's next request is not for this host.
	leaving bool
	state   pipelineState
}

type pipelineState int

const (
	// tracking means that the pipeline still pairs responses with requests.
	tracking pipelineState = iota
	// left means that all responses were complete, and that no further data from this host reaches the program.
	left
	// bound means that the program's connection can't switch hosts any more, and ends with the connection to this host.
	bound
)

func newPipeline() *pipeline { return &pipeline{decided: make(chan struct{})} }

// update calls change under the lock, unless the pipeline has stopped tracking. It returns the resulting state.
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

// follow copies responses for as long as it can pair them with requests. It returns left or bound.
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

// leave waits for the outstanding responses, and returns left or bound. Another goroutine must be running follow.
func (p *pipeline) leave() pipelineState {
	p.update(func() { p.leaving = true })
	<-p.decided
	return p.state
}
