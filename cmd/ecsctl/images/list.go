package images

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// listing is what images ls prints.
type listing struct {
	api.ImageList
	Stored      []api.StoredImage `json:"stored,omitzero"` // nil if they were not asked for, or the cluster cannot have any
	UnusedBytes int64             `json:"unused_bytes,omitempty"`

	ofNodes bool // ImageList is the cluster's answer
}

func imagesList(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "ls", Short: "List the stored images, and the images on the nodes", Args: cli.NoArgs,
		Long: "List the images that your team or key has stored in the cluster. A key with the role operate\n" +
			"also gets the images on the nodes, and with --owner '*' the stored images of all owners.\n\n" +
			"SIZE is compressed, and includes the layers that an image shares with others of its owner.",
		Example: "  ecsctl images ls\n  ecsctl images ls --node agent-1"}
	node := c.Flags().String("node", "", "only the images of `NODE`, by name or id")
	onlyStored := c.Flags().Bool("stored", false, "only the stored images")
	owner := ownerFlag(c, "only the stored images of", "operate")
	c.PreRunE = func(*cobra.Command, []string) error {
		if *onlyStored = *onlyStored || *owner != ""; *onlyStored && *node != "" {
			return cli.Usagef("stored images belong to no node: leave out --node, or --stored and --owner")
		}
		return nil
	}
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) (l *listing, err error) {
		l = &listing{ImageList: api.ImageList{Images: []api.Image{}}}
		if !*onlyStored {
			err = l.addOfNodes(ctx, client, *node)
		}
		if *node == "" && (err == nil || errors.Is(err, &api.Problem{Code: api.CodeForbidden})) {
			err = l.addStored(ctx, client, *owner)
		}
		if err != nil {
			return nil, fmt.Errorf("list images: %w", err)
		}
		return l, nil
	}, func(l *listing) error {
		if l.UnusedBytes > 0 {
			defer e.Say("layers of unfinished pushes and of unsaved sandboxes take %s; "+
				"`ecsctl images prune` removes them", cli.BytesText(l.UnusedBytes))
		}
		if l.ofNodes {
			if err := printOfNodes(e, &l.ImageList); err != nil || len(l.Stored) == 0 {
				return err
			}
			fmt.Fprintln(e.Stdout)
		}
		return printStored(e, l.Stored)
	})
}

func (l *listing) addOfNodes(ctx context.Context, client *api.Client, node string) error {
	list, err := client.Images(ctx, node)
	if err == nil {
		l.ImageList, l.ofNodes = *list, true
	}
	return cli.WithListHint(err, cli.ListsNodes)
}

func (l *listing) addStored(ctx context.Context, client *api.Client, owner string) error {
	list, err := cli.StoredImages(ctx, client, owner)
	switch {
	case err == nil:
		l.Stored, l.UnusedBytes = list.Images, list.UnusedBytes
	case l.ofNodes && (errors.Is(err, &api.Problem{Code: api.CodeNotFound}) || errors.Is(err, &api.Problem{Code: api.CodeNoStore})):
		return nil
	}
	return explained(err)
}

func printStored(e *cli.Env, images []api.StoredImage) error {
	t := cli.NewTable("STORED IMAGE", "ID", "PLATFORM", "SIZE", "AGE", "OWNER")
	for _, i := range images {
		id := fmt.Sprintf("%.12s", strings.TrimPrefix(i.Digest, "sha256:"))
		t.Add(i.Name, id, i.Platform, cli.BytesText(i.Bytes), cli.Age(i.CreatedAt, time.Now()), i.Owner)
	}
	err := t.Print(e.Stdout)
	for _, i := range images {
		if i.Damaged {
			e.Say("a part of %s is missing or damaged in the object store: push or commit the image again", cli.Cell(i.Name))
		}
	}
	return err
}

func printOfNodes(e *cli.Env, list *api.ImageList) error {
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
}

// listedShorter reports whether the list also has the short name of the image. Nodes
// report "mine:1" also as "docker.io/library/mine:1", because a task may use either.
func listedShorter(i api.Image, nodes map[string]int) bool {
	short, hub := strings.CutPrefix(i.Image, "docker.io/")
	return hub && i.Warm == 0 && max(nodes[short], nodes[strings.TrimPrefix(short, "library/")]) >= i.Nodes
}
