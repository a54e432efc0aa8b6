package fence

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/internal/wait"
)

const (
	// redialFirst and redialMost are the shortest and longest pause between attempts to
	// connect. A restarted fence has to get the new deadlines soon (see startGrace).
	redialFirst = 20 * time.Millisecond
	redialMost  = 200 * time.Millisecond
	// pingEvery is how often the client checks that the fence answers, and silenceTimeout
	// how long an answer may take before the client reconnects.
	pingEvery      = time.Second
	silenceTimeout = 3 * time.Second
	// A new deadline is sent at once if the confirmed one is less than renewAhead away.
	// Otherwise it is sent with the next request, as each message wakes a process.
	renewAhead = 3 * pingEvery
)

var errSilent = fmt.Errorf("it has not responded for %s", silenceTimeout)

// Run keeps a connection to the fence until ctx ends. On every new connection it sends
// all entries again. Calls before Run wait for it; calls after it fail. Without a fence
// it only waits for ctx, because its return would end the agent.
func (c *Client) Run(ctx context.Context) error {
	if c == nil {
		<-ctx.Done()
		return nil
	}
	pauses := wait.Backoff{First: redialFirst, Longest: redialMost}
	for ctx.Err() == nil {
		began := time.Now()
		err := c.session(ctx)
		if ctx.Err() != nil {
			break
		}
		if c.disconnected(err) {
			c.log.Warn("no connection to the fence", "socket", c.path, "err", err)
		}
		if time.Since(began) > redialMost {
			pauses.Reset()
		}
		_ = pauses.Wait(ctx) // the loop checks ctx
	}
	c.failCalls()
	return nil
}

// session handles one connection. The error is the reason for its end.
func (c *Client) session(ctx context.Context) error {
	conn, err := dial(ctx, c.path)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	defer conn.Close()
	heard := make(chan struct{}, 1)
	c.resume()
	g.Go(func() error { return c.receive(conn, heard) })
	g.Go(func() error { return c.send(ctx, conn, heard) })
	return g.Wait()
}

func (c *Client) receive(conn net.Conn, heard chan<- struct{}) error {
	in := bufio.NewScanner(conn)
	in.Buffer(nil, maxAnswer)
	for in.Scan() {
		var a answer
		if err := json.Unmarshal(in.Bytes(), &a); err != nil {
			return fmt.Errorf("read its response: %w", err)
		}
		if a.Seq == 0 && a.Error != "" {
			return errors.New(a.Error) // an error of the connection itself
		}
		c.handleAnswer(a)
		wait.Notify(heard)
	}
	if err := in.Err(); err != nil {
		return fmt.Errorf("read its response: %w", err)
	}
	return errors.New("the fence closed the connection")
}

func (c *Client) send(ctx context.Context, conn net.Conn, heard <-chan struct{}) error {
	ping := time.NewTicker(pingEvery)
	defer ping.Stop()
	out := json.NewEncoder(conn)
	send := func(requests ...request) error {
		for _, r := range requests {
			if err := conn.SetWriteDeadline(time.Now().Add(silenceTimeout)); err != nil {
				return err
			}
			if err := out.Encode(r); err != nil {
				return fmt.Errorf("send a request: %w", err)
			}
		}
		return nil
	}
	if err := send(request{Op: opRenew}); err != nil {
		return err
	}
	last := time.Now()
	for {
		select {
		case <-c.wake:
			if err := send(c.unsent()...); err != nil {
				return err
			}
		case <-heard:
			last = time.Now()
		case <-ping.C:
			if time.Since(last) > silenceTimeout {
				return errSilent
			}
			requests := c.unsent()
			if len(requests) == 0 { // otherwise the answers to these requests show that it works
				requests = []request{{Op: opRenew}}
			}
			if err := send(requests...); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// dial connects to a socket whose path may have any length.
func dial(ctx context.Context, path string) (net.Conn, error) {
	name, done, err := socketName(path)
	if err != nil {
		return nil, err
	}
	defer done()
	conn, err := new(net.Dialer).DialContext(ctx, "unix", name)
	if op := new(net.OpError); errors.As(err, &op) {
		err = op.Err // the rest may contain the shortened path
	}
	return conn, err
}
