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
	// redialFirst and redialLongest are the shortest and the longest pause between attempts to connect to the fence.
	// Both must be shorter than startGrace. A restarted fence waits only that long for renewed deadlines, and then
	// enforces the possibly outdated deadlines in its files.
	redialFirst   = 20 * time.Millisecond
	redialLongest = 200 * time.Millisecond
	// pingEvery is how often the client checks that the server responds.
	pingEvery = time.Second
	// silenceTimeout is how long the client waits for a response before it reconnects.
	silenceTimeout = 3 * time.Second
	// urgentWithin decides when a renewal is urgent. If the fence would kill the container within this time, going by
	// the last deadline that it has confirmed, the renewal is sent at once. Any other renewal goes out with the next
	// request or ping, so that the fence process is not woken just for the renewal.
	urgentWithin = 3 * pingEvery
)

var errSilent = fmt.Errorf("it has not responded for %s", silenceTimeout)

// Run keeps the client connected to the fence process until ctx ends. After each reconnection, Run sends the deadlines
// of all containers again. Requests made before Run starts wait for the connection. Requests made after Run has
// returned fail.
//
// If c is nil, Run just waits for ctx to end, because the agent shuts down as soon as Run returns.
func (c *Client) Run(ctx context.Context) error {
	if c == nil {
		<-ctx.Done()
		return nil
	}
	pauses := wait.Backoff{First: redialFirst, Longest: redialLongest}
	for ctx.Err() == nil {
		began := time.Now()
		err := c.session(ctx)
		if ctx.Err() != nil {
			break
		}
		if isNew := c.setDisconnected(err); isNew {
			c.log.Warn("no connection to the fence", "socket", c.path, "err", err)
		}
		if time.Since(began) > redialLongest {
			pauses.Reset()
		}
		_ = pauses.Wait(ctx) // Wait fails only if ctx has ended, which the loop's condition checks.
	}
	c.failCalls()
	return nil
}

// session connects to the server and uses the connection until it ends. The error says why the connection has ended.
func (c *Client) session(ctx context.Context) error {
	conn, err := dial(ctx, c.path)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	defer conn.Close()
	received := make(chan struct{}, 1)
	c.resume()
	g.Go(func() error { return c.receive(conn, received) })
	g.Go(func() error { return c.send(ctx, conn, received) })
	return g.Wait()
}

func (c *Client) receive(conn net.Conn, received chan<- struct{}) error {
	in := bufio.NewScanner(conn)
	in.Buffer(nil, maxResponse)
	for in.Scan() {
		var resp response
		if err := json.Unmarshal(in.Bytes(), &resp); err != nil {
			return fmt.Errorf("read its response: %w", err)
		}
		if resp.Seq == 0 && resp.Error != "" {
			// An error without a sequence number concerns the whole connection, not a single request.
			return errors.New(resp.Error)
		}
		c.handleResponse(resp)
		wait.Notify(received)
	}
	if err := in.Err(); err != nil {
		return fmt.Errorf("read its response: %w", err)
	}
	return errors.New("the fence closed the connection")
}

func (c *Client) send(ctx context.Context, conn net.Conn, received <-chan struct{}) error {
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
			if err := send(c.takeUnsent()...); err != nil {
				return err
			}
		case <-received:
			last = time.Now()
		case <-ping.C:
			if time.Since(last) > silenceTimeout {
				return errSilent
			}
			requests := c.takeUnsent()
			// A ping is needed only if there are no other requests, because any response shows that the server works.
			if len(requests) == 0 {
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

// dial connects to the Unix socket at path. Unlike net.Dial, it accepts a path that is too long for a socket address.
func dial(ctx context.Context, path string) (net.Conn, error) {
	name, done, err := socketName(path)
	if err != nil {
		return nil, err
	}
	defer done()
	conn, err := new(net.Dialer).DialContext(ctx, "unix", name)
	if op := new(net.OpError); errors.As(err, &op) {
		// Only the cause is returned. The full error contains the socket's name, which for a long path is a confusing
		// alias under /proc/self/fd.
		err = op.Err
	}
	return conn, err
}
