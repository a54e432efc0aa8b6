package container

import (
	"bytes"
	"io"
	"sync/atomic"

	"ecs/internal/portdomain"
	"ecs/internal/sandbox"
)

// dataCall is a call into a sandbox that has data sets. It answers in place of the helper if the call could take a
// deleted data set for an empty one.
type dataCall struct {
	io.ReadWriteCloser
	emptiedDataset func() string
	hasRequest     bool
	refusal        atomic.Pointer[bytes.Buffer]
}

// Write passes bytes to the helper. A control node sends the whole request with the first bytes.
func (c *dataCall) Write(p []byte) (int, error) {
	isRequest := !c.hasRequest && len(p) > 0
	if !isRequest {
		return c.ReadWriteCloser.Write(p)
	}
	c.hasRequest = true
	if q, err := sandbox.NewConn(bytes.NewBuffer(p)).Request(); err == nil && mayReadData(q) {
		if name := c.emptiedDataset(); name != "" {
			return len(p), c.refuse(name)
		}
	}
	return c.ReadWriteCloser.Write(p)
}

// mayReadData reports whether a request starts a command, runs code or reads files. The other calls must keep working,
// so that the owner can follow and end the commands that run.
func mayReadData(q sandbox.Request) bool {
	switch q.Op {
	case sandbox.OpStart, sandbox.OpStat, sandbox.OpReadDir, sandbox.OpRead, sandbox.OpPack:
		return true
	}
	return q.Op == sandbox.OpDial && q.Port == portdomain.InterpreterPort
}

func (c *dataCall) refuse(dataset string) error {
	why := sandbox.Refuse(sandbox.Failed, "the data set %s was deleted while the sandbox ran; "+
		"to get the new one, pause and resume the sandbox, or start another", dataset)
	reply := new(bytes.Buffer)
	if err := sandbox.NewConn(reply).SendReply(sandbox.Reply{Error: why}); err != nil {
		return err
	}
	c.refusal.Store(reply)
	return c.Close() // This ends a Read that waits for the helper.
}

// Read reads the helper's response, or the refusal.
func (c *dataCall) Read(p []byte) (int, error) {
	n, err := c.ReadWriteCloser.Read(p)
	if reply := c.refusal.Load(); reply != nil {
		return reply.Read(p)
	}
	return n, err
}
