package cli

import (
	"context"

	"github.com/distribution/reference"

	"ecs/proto/api"
)

// StoredName returns the name under which a local Docker image is stored in the cluster. The name omits the image's registry.
func StoredName(local string) (string, error) {
	named, err := reference.ParseNormalizedNamed(local)
	if err != nil { // the text is not shown, because it may contain a password
		return "", Usagef("the image's name is not valid: write NAME or NAME:TAG, with the name in lower case, such as crawler:3")
	}
	tagged, ok := reference.TagNameOnly(named).(reference.Tagged)
	if !ok {
		return "", Usagef("a stored image has a tag instead of a digest: name it with --tag NAME:TAG")
	}
	path := reference.Path(named)
	if reference.Domain(named) == "docker.io" {
		path = reference.FamiliarName(named)
	}
	return api.StoredImagePrefix + path + ":" + tagged.Tag(), nil
}

// StoredImages fetches all pages of the list of stored images. An empty owner selects the caller's images.
func StoredImages(ctx context.Context, client *api.Client, owner string) (*api.StoredImageList, error) {
	all := &api.StoredImageList{Images: []api.StoredImage{}}
	for {
		page, err := client.StoredImages(ctx, api.StoredImageOptions{Owner: owner, Cursor: all.Next})
		if err != nil {
			return nil, err
		}
		all.Images, all.UnusedBytes, all.Next = append(all.Images, page.Images...), page.UnusedBytes, page.Next
		if all.Next == "" {
			return all, nil
		}
	}
}
