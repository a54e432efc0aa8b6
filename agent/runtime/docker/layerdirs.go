package docker

import (
	"context"
	"path/filepath"
	"slices"

	introspection "github.com/containerd/containerd/api/services/introspection/v1"
	"github.com/docker/docker/api/types/system"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"ecs/agent/runtime/unpackstore/unpack"
)

// findLayerDirs returns the value of runtime.PullSettings.LayerDirs.
//
// The agent unpacks layers for overlayfs, and with the owners that the layers state. That suits neither the other
// storage drivers nor an engine that maps user ids.
func findLayerDirs(ctx context.Context, engine system.Info) string {
	mapsUsers := slices.Contains(engine.SecurityOptions, "name=userns") ||
		slices.Contains(engine.SecurityOptions, "name=rootless")
	var parent, files string
	switch {
	case mapsUsers || !unpack.Possible():
	case engine.Driver == "overlay2":
		parent = filepath.Join(engine.DockerRootDir, "overlay2")
		files = "diff"
	case engine.Driver == "overlayfs" && engine.Containerd != nil:
		parent = snapshotsDir(ctx, engine.Containerd.Address)
		files = "fs"
	}
	if parent == "" || unix.Access(parent, unix.W_OK) != nil {
		return ""
	}
	return filepath.Join(parent, "*", files)
}

// snapshotsDir asks the engine's containerd where it keeps unpacked layers. It returns "" if it gets no answer.
func snapshotsDir(ctx context.Context, socket string) string {
	conn, err := grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return ""
	}
	defer conn.Close()
	request := &introspection.PluginsRequest{Filters: []string{"type==io.containerd.snapshotter.v1,id==overlayfs"}}
	// After an error, the response has no plugins.
	found, _ := introspection.NewIntrospectionClient(conn).Plugins(ctx, request)
	for _, plugin := range found.GetPlugins() {
		if root := plugin.GetExports()["root"]; root != "" {
			return filepath.Join(root, "snapshots")
		}
	}
	return ""
}
