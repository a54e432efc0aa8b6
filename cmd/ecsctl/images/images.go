// Package images is `ecsctl images`, which lists images and requests warm containers.
package images

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/proto/api"
)

// Command is `ecsctl images`.
func Command(e *cli.Env) *cobra.Command {
	return cli.Group("images", "List the images on the nodes, and request warm containers", imagesList(e), imagesWarm(e))
}

func imagesList(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "ls", Short: "List the images on the nodes", Args: cli.NoArgs, Example: "  ecsctl images ls --node agent-1"}
	node := c.Flags().String("node", "", "only the images of `NODE`, by name or id")
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) (*api.ImageList, error) {
		list, err := client.Images(ctx, *node)
		if err != nil {
			return nil, fmt.Errorf("list images: %w", cli.WithListHint(err, cli.ListsNodes))
		}
		return list, nil
	}, func(list *api.ImageList) error {
		t := cli.NewTable("IMAGE", "NODES", "WARM", "REQUESTED")
		nodes := map[string]int{}
		for _, i := range list.Images {
			nodes[i.Image] = i.Nodes
		}
		for _, i := range list.Images {
			if listedShorter(i, nodes) {
				continue
			}
			warm, requested := "", ""
			if i.Warm > 0 {
				warm, requested = strconv.Itoa(i.Parked), strconv.Itoa(i.Warm)
			}
			t.Add(i.Image, strconv.Itoa(i.Nodes), warm, requested)
		}
		if err := t.Print(e.Stdout); err != nil {
			return err
		}
		if list.More {
			e.Say("there are more images; use --node to see those of one node")
		}
		sayNotes(e.Console, list.Notes)
		return nil
	})
}

// listedShorter reports whether the list also has the short name of the image. Nodes
// report "mine:1" also as "docker.io/library/mine:1", because a task may use either.
func listedShorter(i api.Image, nodes map[string]int) bool {
	short, hub := strings.CutPrefix(i.Image, "docker.io/")
	return hub && i.Warm == 0 && max(nodes[short], nodes[strings.TrimPrefix(short, "library/")]) >= i.Nodes
}

func imagesWarm(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "warm IMAGE", Short: "Pull an image on all nodes and keep warm containers of it",
		Args: cli.ExactlyOne("an image"),
		Long: "Pull an image on all nodes and keep warm containers of it: --count in the whole cluster,\n" +
			"for tasks with the default resources, no network and no capabilities. The request remains\n" +
			"until it is removed with --count 0. Idle tasks gain only the pull, because their resources differ.\n\n" +
			"Each agent keeps at most as many as its setting --warm-count (also a flag of dev up) allows,\n" +
			"which is 0 by default. The command reports what prevents the request, if anything.",
		Example: "  ecsctl images warm alpine:3 --count 4"}
	json := cli.JSONFlag(c)
	count := c.Flags().Int("count", 1, "keep `N` containers in the whole cluster; 0 removes the request")
	c.PreRunE = func(*cobra.Command, []string) error {
		if *count < 0 {
			return cli.Usagef("--count %d: want 0 or more", *count)
		}
		return nil
	}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		requested, err := client.Warm(ctx, args[0], *count)
		if err != nil {
			return fmt.Errorf("warm %s: %w", args[0], err)
		}
		if *json {
			err = cli.PrintJSON(e.Stdout, requested)
		} else {
			_, err = fmt.Fprintf(e.Stdout, "%s: %d requested\n", cli.Cell(requested.Image), requested.Count)
		}
		if err != nil {
			return err
		}
		if sayNotes(e.Console, requested.Notes); len(requested.Notes) > 0 {
			e.Say("`ecsctl images ls` shows the progress")
		}
		return nil
	})
}

// sayNotes prints the notes that the service returned.
func sayNotes(console *cli.Console, notes []string) {
	for _, note := range notes {
		console.Say("%s", cli.Printable(note))
	}
}
