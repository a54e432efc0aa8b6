//go:build full

package released

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/docker/docker/client"

	"ecs/agent/runtime/docker"
	"ecs/proto/api"
)

// layersFile has the directory in which the agent a1 has unpacked the image ecs.internal/unpacked.
const layersFile = "layers.tar.gz"

// installLayers puts that directory where an agent looks for it. `ecsctl dev down` removes it. The files keep their
// times, because the agent takes other times for damage.
func (r release) installLayers(t *testing.T) {
	t.Helper()
	engine, err := client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation())
	must(t, "connect to Docker Engine", err)
	defer engine.Close()
	info, err := engine.Info(t.Context())
	must(t, "find the engine's directory", err)
	unpack := exec.Command("tar", "-xzf", r.path(layersFile), "--numeric-owner", "--xattrs", "--xattrs-include", "trusted.*", "-C", docker.DataDir(info))
	out, err := unpack.CombinedOutput()
	must(t, "unpack the layers: "+string(out), err)
}

// checkLayers runs the image while the object store is away. The engine has never had it.
func (c *revived) checkLayers(ctx context.Context, t *testing.T) {
	t.Helper()
	store := filepath.Join(c.dir, "objects")
	must(t, "take the object store away", os.Rename(store, store+".away"))
	defer func() { must(t, "bring the object store back", os.Rename(store+".away", store)) }()
	request := api.TaskRequest{Image: "ecs.internal/unpacked", Pull: api.PullNever}
	box, err := c.client.OpenSandbox(ctx, request)
	must(t, "start the unpacked image", err)
	hasFiles(ctx, t, box, map[string]string{"pushed": "pushed", "upper": "upper"})
	if entries, err := box.ReadDir(ctx, "/home"); err != nil || len(entries) > 0 {
		t.Errorf("got %+v in the directory that the upper layer has emptied: %v", entries, err)
	}
	must(t, "close the sandbox", box.Close(ctx))
	c.succeeds(ctx, t, request)
}
