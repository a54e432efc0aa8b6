//go:build full && long

package e2b

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/test/fake/layers"
	"ecs/test/fake/registry"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/disk"
	"ecs/test/harness/engine"
	"ecs/test/images"
)

// evaluation describes many images on one base. Its exported fields are the argument of evaluation.mjs.
type evaluation struct {
	Images    map[string]string `json:"images"`    // by the name of the template, which is also the directory of the image's own files
	Sandboxes int               `json:"sandboxes"` // of each image
	AtOnce    int               `json:"atOnce"`    // the number of images that are built or used at the same time
	CheckBase string            `json:"checkBase"` // a silent command that needs the files of the base

	count, ownMiB int
	base          []layers.Layer
	fixedBytes    int64 // what a disk needs for the base and the agent's other files
}

// newEvaluation has the large image as its base. With -short it has a small base and few images.
func newEvaluation(t *testing.T) evaluation {
	if testing.Short() {
		busybox, err := images.BusyboxTar(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return evaluation{Sandboxes: 2, AtOnce: 2, CheckBase: "test -s /base/sums", count: 6, ownMiB: 16,
			base: []layers.Layer{layers.Of(busybox), layers.Generated("base", 8, 1)}, fixedBytes: 256 << 20}
	}
	archive, errMake := images.LargeArchive(t.Context())
	info, errSize := os.Stat(archive)
	base, err := layers.Read(archive)
	if err := errors.Join(errMake, errSize, err); err != nil {
		t.Fatal(err)
	}
	return evaluation{Sandboxes: 8, AtOnce: 4, CheckBase: "python3 -c 'import json'", count: 60, ownMiB: 64,
		base: []layers.Layer{base}, fixedBytes: info.Size() * 11 / 10} // files take whole blocks
}

// push puts each image into a repository of its own. It returns the compressed bytes of the base, and of all other layers.
func (e *evaluation) push(t *testing.T, hub *registry.Pusher) (base, own int64) {
	e.Images = map[string]string{}
	for i := range e.count {
		name := fmt.Sprint("case", i)
		layer := layers.Generated(name, e.ownMiB, 32)
		ref, err := hub.Push(t.Context(), "evaluation/"+name, append(e.base, layer)...)
		if err != nil {
			t.Fatal(err)
		}
		e.Images[name], own = ref, own+int64(len(layer.Gzip))
	}
	for _, layer := range e.base {
		base += int64(len(layer.Gzip))
	}
	return base, own
}

// diskSize has room for the base and a third of the other layers. The file system takes about 5 %, and the agent keeps 10 % free.
func (e *evaluation) diskSize() int64 {
	return (e.fixedBytes + int64(e.count/3*e.ownMiB)<<20) * 100 / 85
}

func TestAnEvaluationFitsSmallDisksAndStoresItsBaseOnce(t *testing.T) {
	install(t)
	plan, hub, objects := newEvaluation(t), registry.StartDistribution(t, nil).Host, t.TempDir()
	base, own := plan.push(t, registry.NewPusher(hub))
	engines := make([]*engine.Engine, 3)
	for i := range engines {
		engines[i] = engine.Start(t, engine.Options{Disk: plan.diskSize(), Current: engine.CurrentIsWanted()})
		engines[i].Reach(t, hub)
	}
	c := harness.OwnWithEngines(t, engines, "--agent-cpus", "4", "--default-registry", hub, "--object-store", "file://"+objects)
	// These agents offer no network, and a build asks for one unless its key forbids that.
	key := harness.DecodeJSON[struct{ ID, Secret string }](t, []byte(ecsctlSays(t, c, true, "", "keys", "create", "--json", "--team", "evaluation", "--networks", "none")))

	argument, _ := json.Marshal(plan) // it has only strings and numbers
	out, err := nodeWithin(t, 30*time.Minute, c.WithKey(key.ID, key.Secret), "e2b-new", "evaluation.mjs", string(argument)).CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Fatal(err)
	}
	for _, agent := range c.Agents() {
		log, _ := os.ReadFile(filepath.Join(c.Dir, agent.Name, "daemon.log")) // the counts are only shown
		t.Logf("%s has pulled %d images and loaded %d", agent.Name, strings.Count(string(log), "image pulled"), strings.Count(string(log), "stored image loaded"))
	}
	stored, err := disk.Usage(objects)
	t.Logf("the store has %d MiB; in the registry the base has %d MiB, and the other layers have %d MiB", stored>>20, base>>20, own>>20)
	// The store may compress otherwise than the registry.
	if copies := float64(stored-own) / float64(base); err != nil || copies < 0.5 || copies > 1.5 {
		t.Errorf("got %.1f copies of the base in the store, %v, want 1", copies, err)
	}
}
