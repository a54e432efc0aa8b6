package docker

import (
	"encoding/json"
	"strings"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// imageFormat is what parseImage reads.
const imageFormat = "{{.Id}} {{.Os}}/{{.Architecture}} {{json .}}"

// Image is an image of the caller's Docker.
type Image struct {
	ID       string
	Platform string // such as "linux/amd64"; of several, the one that this engine would run
	// Config has all of the image's OCI configuration that a cluster keeps. It is nil if the engine has not described the image fully.
	Config []byte
	Layers []string // the digests of the uncompressed tars, from the lowest one up
	// Classic is true if the image is in Docker's classic image store. Only that store reports GraphDriver data.
	Classic bool
}

func parseImage(text string) (image Image) {
	image.ID, text, _ = strings.Cut(text, " ")
	image.Platform, text, _ = strings.Cut(text, " ")
	var described struct {
		Os, Architecture string
		Config           *ocispec.ImageConfig // other fields vary with the version of Docker, and would change the digest
		RootFS           struct{ Layers []string }
		GraphDriver      struct{ Data map[string]any }
	}
	if json.Unmarshal([]byte(text), &described) != nil || described.Config == nil || len(described.RootFS.Layers) == 0 {
		return image
	}
	image.Layers = described.RootFS.Layers
	image.Classic = len(described.GraphDriver.Data) > 0
	image.Config, _ = json.Marshal(map[string]any{ // all of it has just been decoded
		"os": described.Os, "architecture": described.Architecture, "config": described.Config,
		"rootfs": map[string]any{"type": "layers", "diff_ids": image.Layers},
	})
	return image
}
