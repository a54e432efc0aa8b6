package images

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

func imagesRemove(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "rm NAME...", Short: "Remove stored images", Args: cli.AtLeastOne("the name of a stored image"),
		Long: "Remove stored images. Tasks and batches that were accepted with one of them still run.\n" +
			"Its layers are removed when nothing needs them any more.",
		Example: "  ecsctl images rm crawler:2 ecs.internal/crawler:3"}
	owner := ownerFlag(c, "remove images of", "admin")
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, names []string) error {
		var failed []error
		for _, name := range names {
			err := client.RemoveImage(ctx, name, *owner)
			if err == nil {
				e.Progress(name)
				continue
			}
			failed = append(failed, fmt.Errorf("remove %s: %w", name, explained(err)))
			if !cli.IsRefusal(err) {
				break
			}
		}
		return errors.Join(failed...)
	})
}

func imagesPrune(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "prune", Short: "Remove the layers that belong to no image", Args: cli.NoArgs,
		Long: "Remove your layers that belong to no image. Layers of an unfinished push are otherwise kept for\n" +
			"six hours, so that the next push need not send them. The large image of a sandbox is stored before\n" +
			"the sandbox's first save, to make that save quick. No image is removed, and no sandbox loses files.",
		Example: "  ecsctl images prune"}
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) (*api.PrunedLayers, error) {
		pruned, err := client.PruneLayers(ctx)
		if err != nil {
			return nil, fmt.Errorf("remove unused layers: %w", explained(err))
		}
		return pruned, nil
	}, func(pruned *api.PrunedLayers) error {
		return e.Done(fmt.Sprintf("removed %s (%s)", cli.Count(pruned.Layers, "layer"), cli.BytesText(pruned.Bytes)))
	})
}
