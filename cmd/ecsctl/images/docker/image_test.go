package docker

import (
	"encoding/json"
	"testing"
)

func FuzzAnImageIsDescribedFullyOrNotAtAll(f *testing.F) {
	f.Add(`id linux/amd64 {"Os":"linux","Config":{"Cmd":["a b"]},"RootFS":{"Layers":["sha256:00"]}}`)
	f.Add(`id / {"Config":null,"RootFS":{}}`)
	f.Fuzz(func(t *testing.T, text string) {
		if image := parseImage(text); json.Valid(image.Config) != (len(image.Layers) > 0) {
			t.Errorf("got the configuration %q with the layers %q", image.Config, image.Layers)
		}
	})
}
