package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/cmd/ecsctl/nodes"
	"ecs/internal/daemon/admin"
	"ecs/internal/task"
	"ecs/proto/api"
)

func Leave(e *cli.Env) *cobra.Command {
	var dataDir, node, role string
	var force bool
	c := &cobra.Command{Use: "leave", Args: cli.NoArgs,
		Short: "Have this machine's daemon or another node leave the cluster",
		Long: "Have the daemon on this machine leave its cluster and stop. Run this command as root,\n" +
			"because it uses the daemon's admin socket. With --node another node leaves; this needs\n" +
			"an API key and works from any machine. If a machine has a control node and an agent,\n" +
			"choose one with --role.\n\n" +
			"An agent accepts no new tasks, lets its tasks finish within its grace period, moves its\n" +
			"stored output to other agents (for at most --hand-over, 2m; the rest is lost), and gives\n" +
			"up its lease, so that unfinished tasks run elsewhere at once. A control node fails its\n" +
			"health check, accepts requests for the duration of --drain, and gives up leadership and\n" +
			"its vote.\n\n" +
			"The command is refused if the control nodes would lose their majority.",
		Example: "  ecsctl leave"}
	c.Flags().StringVar(&dataDir, "data-dir", "", "data `DIRECTORY` of the daemon (default: the existing one of "+strings.Join(DataDirs, ", ")+")")
	c.Flags().StringVar(&node, "node", "", "have `NODE` leave, by name or id")
	c.Flags().StringVar(&role, "role", "", "`ROLE` of the node, control or agent, if the machine has both")
	c.Flags().BoolVar(&force, "force", false, "leave even if it is refused; with --node, remove a node that can't be reached")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if node != "" {
			return sendAway(c.Context(), e, node, role, force)
		}
		if err := checkRole(role); err != nil {
			return err
		}
		daemon, err := localDaemon(dataDir, role)
		if err != nil {
			return err
		}
		if err := daemon.Leave(c.Context(), force, e.Progress); err != nil {
			return fmt.Errorf("leave: %w", err)
		}
		return e.Done("left")
	}
	return c
}

// checkRole returns an error for a --role that is neither empty nor a node's.
func checkRole(role string) error {
	if role != "" && role != api.NodeControl && role != api.NodeAgent {
		return cli.Usagef("--role %q: want %s or %s", role, api.NodeControl, api.NodeAgent)
	}
	return nil
}

// localDaemon returns the daemon on this machine, by its data directory or its role.
func localDaemon(dataDir, role string) (*admin.Client, error) {
	dirs := DataDirs
	switch {
	case dataDir != "":
		return admin.NewClient(dataDir), nil
	case role == api.NodeControl:
		dirs = DataDirs[:1]
	case role == api.NodeAgent:
		dirs = DataDirs[1:]
	}
	found := slices.DeleteFunc(slices.Clone(dirs), func(dir string) bool {
		_, err := os.Stat(filepath.Join(dir, admin.Socket))
		return errors.Is(err, fs.ErrNotExist)
	})
	switch len(found) {
	case 1:
		return admin.NewClient(found[0]), nil
	case 0:
		return nil, cli.Usagef("no daemon with its data in %s is running on this machine: start it, or use --data-dir", strings.Join(dirs, " or "))
	}
	return nil, cli.Usagef("a control node and an agent are running on this machine: choose one with --role %s or --role %s", api.NodeControl, api.NodeAgent)
}

// sendAway asks another node to leave and waits until it is no longer a member.
func sendAway(ctx context.Context, e *cli.Env, node, role string, force bool) error {
	client, err := e.Target.Client()
	if err != nil {
		return err
	}
	defer client.Close()
	id, err := NodeID(ctx, client, node, role)
	if err != nil {
		return fmt.Errorf("have node %s leave: %w", node, cli.WithListHint(err, cli.ListsMembers))
	}
	going, err := client.Leave(ctx, id, force)
	if err != nil {
		return fmt.Errorf("have node %s leave: %w", node, cli.WithListHint(err, cli.ListsMembers))
	}
	e.Progress(going.Detail)
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	last := ""
	for {
		gone, state, err := whether(ctx, client, going)
		if err == nil && gone {
			return e.Done("left")
		}
		if err != nil && ctx.Err() == nil {
			state = "can't get the state: " + err.Error()
		}
		if state != last {
			e.Progress(state)
			last = state
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// NodeID returns the id of the node with a name and a role. Without a role it returns the name,
// and the control node decides which node that is.
func NodeID(ctx context.Context, client *api.Client, name, role string) (string, error) {
	if err := checkRole(role); err != nil {
		return "", err
	}
	ids := make(map[string]bool) // gossip and the voters have the same control nodes
	switch role {
	case "":
		return name, nil
	case api.NodeAgent:
		nodes, err := client.Nodes(ctx)
		if err != nil {
			return "", err
		}
		for _, n := range nodes {
			if (n.Name == name || n.ID == name) && n.Status != string(task.Left) {
				ids[n.ID] = true
			}
		}
	default:
		c, err := client.Cluster(ctx)
		if err != nil {
			return "", err
		}
		for _, v := range c.Voters {
			if v.Name == name || v.ID == name {
				ids[v.ID] = true
			}
		}
		for _, m := range c.Members {
			if m.Role == role && (m.Name == name || m.ID == name) {
				ids[m.ID] = true
			}
		}
	}
	all := slices.Sorted(maps.Keys(ids))
	switch len(all) {
	case 0:
		return "", &api.Problem{Code: api.CodeNotFound, Title: "There is no such " + role}
	case 1:
		return all[0], nil
	}
	return "", cli.Usagef("several nodes have this name; use the id: %s", strings.Join(all, " or "))
}

// whether reports whether a node has left, and otherwise its state.
func whether(ctx context.Context, client *api.Client, going *api.Leaving) (gone bool, state string, err error) {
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
