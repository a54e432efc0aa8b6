package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/local"
	"ecs/cmd/ecsctl/nodes"
	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/ops/enroll"
	"ecs/proto/api"
)

// Leave is `ecsctl leave`.
func Leave(e *cli.Env) *cobra.Command {
	var dataDir, node, role string
	var force bool
	c := &cobra.Command{Use: "leave", Args: cli.NoArgs,
		Short: "Have this machine's daemon or another node leave the cluster",
		Long: "Have the daemon on this machine leave its cluster and stop. This needs Linux and root,\n" +
			"because it uses the daemon's admin socket. With --node another node leaves; this needs\n" +
			"an API key and works from any machine. If a machine has a control node and an agent,\n" +
			"choose one with --role.\n\n" +
			"An agent accepts no new tasks, lets its tasks finish within its grace period, moves its\n" +
			"stored output to other agents (for at most --hand-over, 2m; the rest is lost), and gives\n" +
			"up its lease, so that unfinished at-least-once tasks run elsewhere at once. At-most-once\n" +
			"tasks end for good.\n\n" +
			"After the grace period, sandboxes are saved (for at most 5m) and continue on other\n" +
			"agents, with their files but without their processes. Those that cannot be saved, as in a\n" +
			"cluster without an object store, are named and then ended. The agent leaves all the same,\n" +
			"but the exit status is 1. To risk none, run `ecsctl nodes drain --move` first.\n\n" +
			"A control node fails its health check, accepts requests for the duration of --drain, and\n" +
			"gives up leadership and its vote. The command is refused if the control nodes would lose\n" +
			"their majority.",
		Example: "  ecsctl leave"}
	c.Flags().StringVar(&dataDir, "data-dir", "", "data `DIRECTORY` of the daemon (default: the existing one of "+enroll.ControlDir+", "+enroll.AgentDir+")")
	c.Flags().StringVar(&node, "node", "", "have `NODE` leave, by name or id")
	c.Flags().StringVar(&role, "role", "", "`ROLE` of the node, control or agent, if the machine has both")
	c.Flags().BoolVar(&force, "force", false,
		"leave even if it is refused; with --node, remove a node that can't be reached, "+
			"once the leases of its tasks have ended")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if node != "" {
			return leaveRemote(c.Context(), e, node, role, force)
		}
		if err := local.NeedsLinux(c, "with --node NAME it works on any system"); err != nil {
			return err
		}
		daemon, err := enroll.FindLeaving(dataDir, role)
		if err != nil {
			return local.ExitStatus(err)
		}
		if err := daemon.Leave(c.Context(), force, e.Progress); err != nil {
			return fmt.Errorf("leave: %w", err)
		}
		return e.Done("left")
	}
	return c
}

// leaveRemote asks another node to leave and waits until it is no longer a member.
func leaveRemote(ctx context.Context, e *cli.Env, node, role string, force bool) error {
	client, err := e.Target.Client()
	if err != nil {
		return err
	}
	defer client.Close()
	id, err := nodes.ID(ctx, client, node, role)
	if err != nil {
		return fmt.Errorf("have node %s leave: %w", node, cli.WithListHint(err, cli.ListsMembers))
	}
	request := leaveRequest{e: e, client: client, node: id, force: force}
	if err := request.send(ctx); err != nil {
		return fmt.Errorf("have node %s leave: %w", node, err)
	}
	going, sandboxes := request.going, request.sandboxes
	e.Progress(going.Detail)
	err = follow(ctx, e, "can't get the state: ", func() (bool, string, error) {
		gone, state, err := leaveProgress(ctx, client, going)
		if err == nil && going.Role == api.NodeAgent {
			err = sandboxes.look(ctx, going.Node)
		}
		return gone, state, err
	})
	if err = cmp.Or(err, task.ErrUnsaved(sandboxes.unsaved)); err != nil {
		return err
	}
	return e.Done("left")
}

// follow calls look twice a second until it reports that an operation is done, and prints each
// change of the state. If look fails, follow prints errorPrefix and the error, and continues.
func follow(ctx context.Context, e *cli.Env, errorPrefix string, look func() (done bool, state string, err error)) error {
	for last := ""; ; {
		done, state, err := look()
		switch {
		case err == nil && done:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			state = errorPrefix + err.Error()
		}
		if state != last {
			e.Progress(state)
			last = state
		}
		if err := wait.Sleep(ctx, 500*time.Millisecond); err != nil {
			return err
		}
	}
}

// leaveProgress reports whether a node has left. If it has not, state says how far it has got.
func leaveProgress(ctx context.Context, client *api.Client, going *api.Leaving) (gone bool, state string, err error) {
	if going.Role == "agent" {
		n, err := client.Node(ctx, going.Node)
		if errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
			return true, "", nil
		}
		if err != nil {
			return false, "", err
		}
		return n.Status == "left", fmt.Sprintf("it is %s, with %d tasks", nodes.Status(*n), n.Attempts), nil
	}
	c, err := client.Cluster(ctx)
	if err != nil {
		return false, "", err
	}
	state = "it is a member without a vote"
	for _, v := range c.Voters {
		if v.ID == going.Node {
			if v.Voter {
				state = "it is a voter"
			}
			drains := func(m api.Member) bool { return m.ID == going.Node && m.Draining }
			if slices.ContainsFunc(c.Members, drains) {
				state += " and is draining"
			}
			return false, state, nil
		}
	}
	return c.Leader != "", "there is no leader at the moment", nil
}
