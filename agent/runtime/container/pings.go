package container

import (
	"encoding/binary"
	"errors"
	"io"
)

// The header of a yamux frame has the type in its second byte, and the length in its last four (spec.md of yamux).
const (
	muxHeader        = 12
	muxData, muxPing = 0, 2
)

var errPing = errors.New("the container has sent a ping, which its helper never does")

// withoutPings is a yamux connection that fails at the first ping. yamux starts a goroutine for each one,
// so a program that has taken the helper's place could use up the agent's memory with them.
type withoutPings struct {
	io.ReadWriteCloser
	header  []byte // the part of the next header that has arrived
	payload int64  // how many bytes come before that header
}

func (c *withoutPings) Read(p []byte) (int, error) {
	n, err := c.ReadWriteCloser.Read(p)
	for rest := p[:n]; len(rest) > 0; {
		skipped := min(c.payload, int64(len(rest)))
		c.payload, rest = c.payload-skipped, rest[skipped:]
		taken := min(muxHeader-len(c.header), len(rest))
		if c.header, rest = append(c.header, rest[:taken]...), rest[taken:]; len(c.header) < muxHeader {
			break
		}
		switch c.header[1] {
		case muxPing:
			return 0, errPing
		case muxData:
			c.payload = int64(binary.BigEndian.Uint32(c.header[muxHeader-4:]))
		}
		c.header = c.header[:0]
	}
	return n, err
}
