// Package forward is `ecsctl forward`: it passes local TCP connections on to ports in a running task.
package forward

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/tasks"
	"ecs/internal/access"
	"ecs/internal/wait"
	"ecs/proto/api"
	"ecs/proto/api/attach"
)

// Command is `ecsctl forward`.
func Command(e *cli.Env) *cobra.Command {
	var routes []route
	c := &cobra.Command{
		Use:   "forward ID [LOCAL:]PORT...",
		Short: "Make ports of a running task reachable from this machine",
		Long: `Listen on the local port LOCAL, and pass each TCP connection on to PORT on the loopback
address of a task. LOCAL is the same as PORT unless it is given; with 0 a free port is
chosen. The command prints each address, and runs until Ctrl-C or the end of the task.

The task must accept commands (run --detach or --exec), but needs no network. Everyone who
can connect to the local address reaches the port without a key.

After "ecsctl login", each connection ends when the credential with which it was opened
expires. An admin sets the life of credentials with "ecsctl access allow --life".`,
		Example: "  ecsctl forward box 8000\n  ecsctl forward box 8080:80 0:5432",
		Args: func(c *cobra.Command, args []string) error {
			if len(args) < 2 {
				return cli.Usagef("a task's id and a port are required (see: %s --help)", c.CommandPath())
			}
			for _, arg := range args[1:] {
				r, err := parseRoute(arg)
				if err != nil {
					return cli.Usagef("%q: %w", arg, err)
				}
				routes = append(routes, r)
			}
			return nil
		},
		ValidArgsFunction: tasks.CompleteFirst(e),
	}
	address := c.Flags().String("address", "127.0.0.1", "local `ADDRESS` to listen on")
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		if *address == "" {
			return cli.Usagef("--address is empty: write 0.0.0.0 to listen on all addresses")
		}
		id, err := tasks.Find(ctx, e.Console, client, args[0])
		if err != nil {
			return err
		}
		if _, err := client.Sandbox(id).Commands(ctx); err != nil { // this waits for the task's start
			return fmt.Errorf("forward to task %s: %w", id, cli.WithListHint(err, cli.ListsTasks))
		}
		return (&forwarder{Console: e.Console, client: client, task: id}).run(ctx, *address, routes)
	})
}

// route is a local port and the port in the task to which it leads.
type route struct{ local, port uint16 }

// parseRoute parses [LOCAL:]PORT. An empty LOCAL is the same as 0, as in kubectl.
func parseRoute(text string) (route, error) {
	first, second, both := strings.Cut(text, ":")
	if !both {
		second = first
	} else if first == "" {
		first = "0"
	}
	local, localErr := strconv.ParseUint(first, 10, 16)
	port, err := strconv.ParseUint(second, 10, 16)
	if localErr != nil || err != nil || port == 0 {
		return route{}, errors.New("want PORT or LOCAL:PORT, with ports from 1 to 65535; --address chooses the local address")
	}
	return route{uint16(local), uint16(port)}, nil
}

// pause is the time between attempts after an error that may pass.
const pause = time.Second

// forwarder passes connections on to one task.
type forwarder struct {
	*cli.Console
	client  *api.Client
	task    string
	serving sync.WaitGroup
}

// run serves the routes until ctx or the task ends.
func (f *forwarder) run(ctx context.Context, address string, routes []route) error {
	ctx, stop := context.WithCancel(ctx)
	defer f.serving.Wait()
	defer stop()
	var lines []string
	for _, r := range routes {
		listener, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(address, strconv.Itoa(int(r.local))))
		if err != nil {
			return fmt.Errorf("%w\n(LOCAL:%d chooses another local port, and 0:%[2]d a free one)", err, r.port)
		}
		context.AfterFunc(ctx, func() { _ = listener.Close() }) // it is not used again
		f.serving.Go(func() { f.accept(ctx, listener, r.port) })
		lines = append(lines, fmt.Sprintf("Forwarding %s to port %d of task %s.", listener.Addr(), r.port, f.task))
	}
	if err := f.Done(strings.Join(lines, "\n")); err != nil {
		return err
	}
	for {
		task, err := f.client.WaitWithoutOutput(ctx, f.task)
		if err == nil {
			return fmt.Errorf("task %s has finished with the outcome %s", f.task, task.Outcome)
		}
		// After the loss of its machine, the next connection may resume the sandbox.
		if errors.Is(err, &api.Problem{Code: api.CodePaused}) && task.Paused.Cause != api.PauseLost {
			return fmt.Errorf("forward to task %s: %w", f.task, err)
		}
		if p, ok := errors.AsType[*api.Problem](err); ok && (p.Code == api.CodeNotFound || p.Code == api.CodeUnauthorized) {
			return fmt.Errorf("forward to task %s: %w", f.task, err)
		}
		if wait.Sleep(ctx, pause) != nil { // the task may outlive an outage of the control nodes
			return nil
		}
	}
}

func (f *forwarder) accept(ctx context.Context, listener net.Listener, port uint16) {
	for {
		conn, err := listener.Accept()
		if err == nil {
			f.serving.Go(func() {
				if err := f.serve(ctx, conn.(*net.TCPConn), port); err != nil && ctx.Err() == nil {
					f.Say("port %d: %s", port, cli.Printable(err.Error()))
				}
			})
			continue
		}
		if ctx.Err() != nil {
			return
		}
		f.Say("can't accept a connection: %v", err)
		_ = wait.Sleep(ctx, pause) // the next round notices the end
	}
}

// serve passes one connection on, until both directions have ended or one has failed. It returns an
// error if the port can't be reached, or if the end of a login may have broken the connection.
func (f *forwarder) serve(ctx context.Context, local *net.TCPConn, port uint16) error {
	defer local.Close()
	remote, err := attach.Dial(ctx, f.client, f.task, port)
	if err != nil {
		return err
	}
	defer remote.Close()
	var aborted atomic.Bool
	abort := func() {
		aborted.Store(true)
		// A reset tells the local program that what it has read is incomplete. Errors don't matter here.
		_, _, _ = local.SetLinger(0), local.Close(), remote.Close()
	}
	defer context.AfterFunc(ctx, abort)()
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() {
		// If the task's program no longer reads, its answer may still be on the way.
		if _, err := io.Copy(remote, readerOf{local, abort}); err == nil {
			_ = remote.CloseWrite() // the other direction notices a failure
		}
	})
	var broken error
	noteBreak := func() {
		if !aborted.Load() {
			broken = explainBreak(f.client.KeyID())
		}
	}
	if _, err := io.Copy(local, readerOf{remote, noteBreak}); err != nil || local.CloseWrite() != nil {
		abort()
	}
	return broken
}

// explainBreak returns what to say about a connection that the cluster has broken off, or nil unless the key is that of
// a login. The cluster gives no reason.
func explainBreak(key string) error {
	if _, _, isLogin := access.SplitPersonKey(key); !isLogin {
		return nil
	}
	return errors.New("a connection was reset, which happens when the login's credential with which it was opened " +
		"expires, or when the program or its node fails; for longer connections, use an API key, " +
		"or ask an admin for a longer `ecsctl access allow --life`")
}

// readerOf reads a connection, and calls failed if that fails.
type readerOf struct {
	conn   io.Reader
	failed func()
}

// Read implements io.Reader.
func (r readerOf) Read(p []byte) (int, error) {
	n, err := r.conn.Read(p)
	if err != nil && err != io.EOF {
		r.failed()
	}
	return n, err
}
