package allowlist

import "sync"

// maxAwaited is how many requests without a response a pipeline keeps track of.
const maxAwaited = 1 << 14

// pipeline pairs the HTTP requests to one host with their responses. A program knows which request a response is for only
// by their order, so its connection may turn to another host only when each request has got exactly one whole response.
// It is safe for concurrent use.
type pipeline struct {
	decided chan struct{} // it is closed when the pipeline stops keeping track

	mu      sync.Mutex
	awaited []bool // for each request without a whole response, whether its method is HEAD
	leaving bool   // the program's next request is not for this host
	state   pipelineState
}

type pipelineState int

const (
	tracking pipelineState = iota
	left                   // all responses were whole, and nothing more of the host reaches the program
	bound                  // the program's connection ends with this host's
)

func newPipeline() *pipeline { return &pipeline{decided: make(chan struct{})} }

// update makes a change unless the pipeline has stopped keeping track, and returns the state afterwards.
func (p *pipeline) update(change func()) pipelineState {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.state != tracking {
		return p.state
	}
	switch change(); {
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

// expect must be called before a request is sent.
func (p *pipeline) expect(req *request) {
	p.update(func() { p.awaited = append(p.awaited, req.isHEAD) })
}

// follow copies responses for as long as it can pair them with requests. It returns left or bound.
func (p *pipeline) follow(c *responseCopier) pipelineState {
	for state := tracking; state == tracking && c.more(); {
		var awaited []bool
		if p.update(func() { awaited = p.awaited }); len(awaited) == 0 || c.copyResponse(awaited[0]) != nil {
			break
		}
		state = p.update(func() { p.awaited = p.awaited[1:] })
	}
	return p.update(func() { p.state = bound })
}

// leave waits for the outstanding responses, which follow must be copying. It returns left or bound.
func (p *pipeline) leave() pipelineState {
	p.update(func() { p.leaving = true })
	<-p.decided
	return p.state
}
