package tasks

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// StoredInstead returns the name of a stored image that the caller probably meant, and a sentence that says so. Both are
// empty unless the task could not get its image, and its owner has stored one whose name only adds the prefix.
func StoredInstead(ctx context.Context, client *api.Client, t *api.Task) (name, advice string) {
	if !slices.Contains([]string{api.OutcomeImageNotFound, api.OutcomeImageDenied, api.OutcomeImageUnavailable}, t.Outcome) {
		return "", ""
	}
	meant, err := cli.StoredName(t.Spec.Image)
	if err != nil || strings.HasPrefix(t.Spec.Image, api.StoredImagePrefix) {
		return "", ""
	}
	ctx, stop := context.WithTimeout(ctx, 2*time.Second)
	defer stop()
	list, err := cli.StoredImages(ctx, client, "")
	if err != nil || !slices.ContainsFunc(list.Images, func(i api.StoredImage) bool { return i.Name == meant && i.Owner == t.Owner }) {
		return "", "" // the outcome stands without advice
	}
	return meant, fmt.Sprintf("%s was looked for in a registry; your stored image runs as %s", t.Spec.Image, meant)
}
