package container

import (
	"encoding/json"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	securejoin "github.com/cyphar/filepath-securejoin"
)

// withoutBrokenVolumes removes the broken volumes from config, the JSON configuration of the container's image. A
// volume is broken if its path no longer leads to a directory in the container, for example because the program has
// replaced /data with a file. If the container were saved as an image with a broken volume, Docker Engine could not
// start that image.
func (f fileSystem) withoutBrokenVolumes(config []byte) ([]byte, error) {
	var settings map[string]json.RawMessage
	var volumes map[string]json.RawMessage
	if json.Unmarshal(config, &settings) != nil || json.Unmarshal(settings["Volumes"], &volumes) != nil {
		return config, nil // The image has no volumes.
	}
	before := len(volumes)
	maps.DeleteFunc(volumes, func(name string, _ json.RawMessage) bool { return !f.canMountAt(name) })
	if len(volumes) == before {
		return config, nil
	}
	var err error
	settings["Volumes"], err = json.Marshal(volumes)
	if err != nil {
		return nil, err
	}
	return json.Marshal(settings)
}

// canMountAt reports whether a volume could be mounted at the given path, if the container's current files were saved
// as an image and a new container were started from that image.
func (f fileSystem) canMountAt(name string) bool {
	if isGenerated(name) {
		return true // A path such as /dev/x is created anew, so the container's current files don't matter.
	}
	root := f.path("root")
	resolved, err := securejoin.SecureJoin(root, name)
	if err != nil || resolved == root || isGenerated(strings.TrimPrefix(resolved, root)) {
		return false
	}
	info, err := os.Lstat(resolved)
	return err == nil && info.IsDir()
}

// isGenerated reports whether a path lies in a top-level directory that is created anew for every container.
func isGenerated(name string) bool {
	top, _, _ := strings.Cut(path.Join("/", name)[1:], "/")
	return slices.Contains(generatedPaths, top)
}
