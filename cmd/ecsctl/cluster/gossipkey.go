package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

func rotateGossipKey(e *cli.Env) *cobra.Command {
	var onlyFollow bool
	c := &cobra.Command{Use: "rotate-gossip-key", Args: cli.NoArgs,
		Short: "Replace the key that encrypts gossip, on every node",
		Long: "Replace the gossip key with a new random one in three steps: every node gets it,\n" +
			"every node uses it, every node deletes the old one. This requires a key with the\n" +
			"role admin.\n\n" +
			"Each step waits for all reachable nodes, which are printed. Nodes that can't be\n" +
			"reached are skipped and get the key when they return. The rotation continues if\n" +
			"this command is interrupted or the leader changes; --follow shows its progress.",
		Example: "  ecsctl cluster rotate-gossip-key"}
	c.Flags().BoolVar(&onlyFollow, "follow", false, "show the progress of the current rotation instead of starting one")
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, _ []string) error {
		if !onlyFollow {
			k, err := client.RotateGossipKey(ctx)
			if err != nil {
				return fmt.Errorf("rotate the gossip key: %w", err)
			}
			e.Progress(fmt.Sprintf("key %s will replace key %s", cli.Cell(k.Next), cli.Cell(k.ID)))
		}
		return followRotation(ctx, e, client)
	})
}

// followRotation prints each change of the rotation's state until it is complete.
func followRotation(ctx context.Context, e *cli.Env, client *api.Client) error {
	var k api.GossipKey
	err := follow(ctx, e, "can't get the progress: ", func() (bool, string, error) {
		c, err := client.Cluster(ctx)
		if err != nil {
			return false, "", err
		}
		k = c.GossipKey
		return k.Step == "", rotationStep(k), nil
	})
	if err != nil {
		return err
	}
	if k.Version == 0 {
		return cli.Usagef("the gossip key has never been rotated")
	}
	for _, id := range k.Skipped {
		behind := func(h api.KeyHolder) bool { return h.ID == id }
		if slices.ContainsFunc(k.Waiting, behind) {
			e.Progress("node " + id + " was not reachable; it will get the key when it returns")
		}
	}
	return e.Done("rotated: key " + cli.Cell(k.ID) + " is the only one in use")
}

// rotationStep returns the current step of a rotation and the nodes it waits for, in one
// line.
func rotationStep(k api.GossipKey) string {
	text := map[string]string{
		api.RotationAdd:    "step 1 of 3: every node gets the new key",
		api.RotationUse:    "step 2 of 3: every node encrypts with the new key",
		api.RotationRemove: "step 3 of 3: every node deletes the old key",
	}[k.Step]
	text = cmp.Or(text, "step "+k.Step)
	if len(k.Waiting) == 0 {
		return text
	}
	return text + "; waiting for " + holders(k.Waiting)
}

// holders names the first few of some nodes, and counts the rest.
func holders(all []api.KeyHolder) string {
	const most = 5
	var names []string
	for _, h := range all[:min(len(all), most)] {
		name := h.Role + " " + cmp.Or(h.Name, h.ID)
		if h.Gone {
			name += " (not reachable)"
		}
		names = append(names, name)
	}
	if more := len(all) - most; more > 0 {
		names = append(names, fmt.Sprintf("%d more", more))
	}
	return strings.Join(names, ", ")
}

// showGossipKey adds the gossip key to the description of the cluster.
func showGossipKey(s cli.Sheet, c *api.Cluster) {
	k := c.GossipKey
	switch {
	case k.ID == "":
		return // Control nodes of older versions do not report the key.
	case k.Step != "":
		s.Line("Gossip key", k.ID+", being rotated to "+k.Next)
		s.Line("  rotation", rotationStep(k))
	case len(k.Waiting) > 0:
		s.Line("Gossip key", k.ID)
		s.Line("  missing on", holders(k.Waiting))
	default:
		s.Line("Gossip key", k.ID)
	}
}
