package images

import (
	"fmt"
	"testing"

	"ecs/proto/api"
)

func TestANoteNamesFewImages(t *testing.T) {
	var images []api.Image
	for i := range 9 {
		images = append(images, api.Image{Image: fmt.Sprintf("i%d:1", i), Warm: i, Nodes: i / 8})
	}
	images = append(images, api.Image{Image: "just-pulled:1", Warm: 1, Parked: 1})
	if got, want := missingImages(images), "i1:1, i2:1, i3:1, 4 others"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
