//go:build full

package images

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ecs/test/harness/engine"
)

// workshop builds images with a real engine.
type workshop struct {
	*faultyCluster
	t         *testing.T
	dir, name string
	calls     func() string
}

func newWorkshop(t *testing.T, files ...string) *workshop {
	w := &workshop{faultyCluster: newCluster(t), t: t, dir: t.TempDir(), name: strings.ToLower(rand.Text())}
	w.calls = fakeDocker(t, `*) exec `+must(exec.LookPath("docker"))+` "$@"`)
	dockerfile := "FROM scratch\nENTRYPOINT [\"/prog\", \"a b\"]\n"
	for _, file := range files {
		dockerfile += "COPY " + file + " /\n"
		w.change(file, 100)
	}
	w.write("Dockerfile", []byte(dockerfile))
	w.change(files[0], 4<<20)
	return w
}

func (w *workshop) write(file string, content []byte) {
	if err := os.WriteFile(filepath.Join(w.dir, file), content, 0o600); err != nil {
		w.t.Fatal(err)
	}
}

func (w *workshop) change(file string, size int) {
	content := make([]byte, size)
	rand.Read(content)
	w.write(file, content)
}

func (w *workshop) docker(args ...string) string {
	return strings.TrimSpace(string(must(exec.Command("docker", args...).Output())))
}

// sends runs a command, and checks how many layers it sends and whether it needs docker save.
func (w *workshop) sends(command string, layers int, saves bool) {
	w.t.Helper()
	before := len(w.calls())
	w.expect(w.t, command, "", 0, fmt.Sprintf("sent %d layer", layers))
	if calls := w.calls()[before:]; strings.Contains(calls, "\nsave ") != saves {
		w.t.Errorf("%s: got these calls, want saving to be %v:\n%s", command, saves, calls)
	}
}

func (w *workshop) build(layers int, saves bool) (id string) {
	w.t.Helper()
	w.sends("build -t "+w.name+" "+w.dir, layers, saves)
	id, names, _ := strings.Cut(w.docker("inspect", "--format", "{{.Id}} {{.RepoTags}} {{.RepoDigests}}", "ecs.internal/"+w.name), " ")
	w.t.Cleanup(func() { exec.Command("docker", "rmi", id).Run() })
	if strings.Contains(names, "ecsctl-") {
		w.t.Errorf("a temporary name is left: %s", names)
	}
	return id
}

// test/scripts/current-engine runs this test with the containerd store.
func TestOnlyMissingLayersAreRead(t *testing.T) {
	w := newWorkshop(t, "base", "a", "b", "c", "d", "e", "f")
	classic := !strings.Contains(w.docker("info", "--format", "{{.DriverStatus}}"), "containerd")
	untagged := w.build(7, classic)
	w.build(0, false)
	w.change("f", 100)
	w.build(1, false)
	if got := w.config.Config.Entrypoint; fmt.Sprintf("%q", got) != `["/prog" "a b"]` || len(w.config.RootFS.DiffIDs) != 7 {
		t.Errorf("got the configuration %+v", w.config)
	}

	// The engine sends five layers at once, and this is the sixth from the top.
	w.lose(1)
	w.sends("images push "+w.name, 1, false)

	w.lose(0)
	w.build(1, classic)

	w.lose(1)
	w.sends("images push -t old "+untagged, 1, classic)
	w.docker("inspect", untagged)
}

func (w *workshop) lose(layer int) {
	w.layers = slices.DeleteFunc(w.layers, func(l string) bool { return l == w.config.RootFS.DiffIDs[layer].String() })
}

// An engine of a test has a network namespace of its own.
func TestAClassicEngineThatCannotReachEcsctlSavesTheImage(t *testing.T) {
	t.Setenv("DOCKER_HOST", engine.Start(t, engine.Options{}).Host())
	w := newWorkshop(t, "base", "a")
	w.build(2, true)
	w.build(0, false)
	w.change("a", 100)
	w.build(1, true)
}
