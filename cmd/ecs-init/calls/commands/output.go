package commands

import (
	"context"
	"math"
	"slices"
	"time"

	"ecs/internal/sandbox"
)

// reader is a call that reads a command's output. Nothing that it has yet to read is overwritten.
type reader struct {
	at, until sandbox.Offsets
	follows   bool   // it reads until the command has ended
	caller    string // the id that the client keeps when it reconnects, or empty
	replaced  bool   // a later call of the same caller has taken its place
}

var errReplaced = sandbox.Refuse(sandbox.Replaced, "a later call with the same reader has replaced this one")

// Output serves sandbox.OpStart, OpFollow and OpResult, until ctx ends.
func (t *Table) Output(ctx context.Context, conn *sandbox.Conn, q sandbox.Request) error {
	var c *command
	var existed bool
	var err error
	if q.Op == sandbox.OpStart {
		c, existed, err = t.start(q.Command)
		q.Op = q.Then
	} else {
		c, err = t.find(q.Name)
	}
	if err != nil {
		return err
	}
	defer t.release(c)
	if q.Op == sandbox.OpFollow {
		return c.follow(ctx, conn, q, existed)
	}
	if err := conn.SendReply(sandbox.Reply{Status: c.currentStatus(), Existed: existed}); err != nil {
		return err
	}
	c.awaitEnd(ctx, q.Wait)
	r, status := c.addReader(sandbox.Offsets{}, false, "")
	defer c.removeReader(r)
	if err := c.send(ctx, conn, r); err != nil {
		return err
	}
	return conn.SendReply(sandbox.Reply{Status: status})
}

func (c *command) follow(ctx context.Context, conn *sandbox.Conn, q sandbox.Request, existed bool) error {
	r, status := c.addReader(q.From, true, q.Reader)
	defer c.removeReader(r)
	if err := conn.SendReply(sandbox.Reply{Status: status, Existed: existed}); err != nil {
		return err
	}
	if err := c.send(ctx, conn, r); err != nil {
		return err
	}
	return conn.SendReply(sandbox.Reply{Status: c.currentStatus()})
}

func (c *command) currentStatus() *sandbox.Status {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	return c.statusLocked()
}

func (c *command) awaitEnd(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case <-c.ended:
	case <-ctx.Done():
	}
}

// addReader returns a reader of all output to come if follow is set, and otherwise of what there is now.
// If caller is not empty, an earlier reader with the same caller is removed and its call ends.
func (c *command) addReader(from sandbox.Offsets, follow bool, caller string) (*reader, *sandbox.Status) {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	status := c.statusLocked()
	r := &reader{at: from, until: status.Written, follows: follow, caller: caller}
	for i, written := range status.Written {
		if from[i] < 0 || from[i] > written {
			r.at[i] = written
		}
		if follow {
			r.until[i] = math.MaxInt64
		}
	}
	c.readers = slices.DeleteFunc(c.readers, func(earlier *reader) bool {
		earlier.replaced = caller != "" && earlier.caller == caller
		return earlier.replaced
	})
	c.readers = append(c.readers, r)
	c.notifyLocked()
	return r, status
}

func (c *command) removeReader(r *reader) {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	c.readers = slices.DeleteFunc(c.readers, func(other *reader) bool { return other == r })
	if r.follows && !r.replaced {
		c.followedTo, c.unfollowedSince = r.at, time.Now()
	}
	c.notifyLocked()
}

// send sends a reader its output.
func (c *command) send(ctx context.Context, conn *sandbox.Conn, r *reader) error {
	var buf []byte
	for turn := 0; ; turn++ {
		piece, changed, err := c.next(r, turn%2, buf[:0])
		if err != nil {
			return err
		}
		if buf = piece.Data; len(buf) > 0 {
			if err := conn.SendOutput(piece.Stream, piece.Offset, buf); err != nil {
				return err
			}
			continue
		}
		if changed == nil {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// next copies a reader's next piece to buf, preferably from the stream first. If there is none, it
// returns a channel to wait for, or nil if the reader has everything.
func (c *command) next(r *reader, first int, buf []byte) (sandbox.Piece, <-chan struct{}, error) {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	if r.replaced {
		return sandbox.Piece{}, nil, errReplaced
	}
	for _, i := range []int{first, 1 - first} {
		out := &c.out[i]
		at := max(r.at[i], out.base)
		if left := min(out.end, r.until[i]) - at; left > 0 {
			data := out.from(at)
			buf = append(buf, data[:min(int64(len(data)), left, sandbox.MaxPiece)]...)
			r.at[i] = at + int64(len(buf))
			c.notifyLocked()
			return sandbox.Piece{Stream: i, Offset: at, Data: buf}, nil, nil
		}
	}
	if c.status.Exit != nil || !r.follows {
		return sandbox.Piece{Data: buf}, nil, nil
	}
	return sandbox.Piece{Data: buf}, c.changed, nil
}
