//go:build full

package system

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/layers"
	"ecs/test/fake/registry"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/engine"
	"ecs/test/harness/scale"
)

func (c *cluster) prints(t *testing.T, args ...string) string {
	t.Helper()
	out, stderr, code := c.Ecsctl(args...)
	if code != 0 {
		t.Fatalf("ecsctl %q: got %d %s%s", args, code, out, stderr)
	}
	return strings.TrimSpace(out)
}

// lastFetch returns how many bytes an agent has fetched for its last stored image.
func (c *cluster) lastFetch(t *testing.T, agent string) int {
	log, _ := os.ReadFile(filepath.Join(c.Dir, agent, "daemon.log"))
	all := regexp.MustCompile(`stored image loaded.*bytes\W+(\d+)`).FindAllSubmatch(log, -1)
	if all == nil {
		t.Fatalf("%s has loaded no image", agent)
	}
	n, _ := strconv.Atoi(string(all[len(all)-1][1]))
	return n
}

// hasStoredImages is also true while the engine cannot list its images, as the containerd store cannot during a removal.
func hasStoredImages(t *testing.T, e *engine.Engine) bool {
	c, err := client.NewClientWithOpts(client.WithHost(e.Host()), client.WithAPIVersionNegotiation())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	all, err := c.ImageList(t.Context(), image.ListOptions{})
	unpacked, _ := filepath.Glob(e.Dir + "/*/ecs-layers@*/*")
	isStored := func(tag string) bool { return task.IsStoredImage(tag) && !strings.HasSuffix(tag, "/template:empty") }
	return err != nil || len(unpacked) > 0 || slices.ContainsFunc(all, func(i image.Summary) bool { return slices.ContainsFunc(i.RepoTags, isStored) })
}

func progLayer(t *testing.T) layers.Layer {
	return layers.Of(layers.Tar("prog", progImage(t).Files["/prog"]))
}

// The caller's Docker is a fourth engine, so the image can only arrive through the cluster.
func TestADockerfileBecomesABatchOnThreeEngines(t *testing.T) {
	t.Parallel()
	engines := []*engine.Engine{engine.Start(t, engine.Options{}), engine.Start(t, engine.Options{Current: true}), engine.Start(t, engine.Options{Current: true})}
	c := &cluster{harness.OwnWithEngines(t, engines, "--controls", "1", "--runtime", "direct", "--set", "a1.runtime=docker", "--set", "a2.runtime=docker")}
	dir := t.TempDir()
	runOnHost(t, `cd $1; printf 'FROM %s\nCOPY job /\nENTRYPOINT ["sh", "/job"]\n' $2 >Dockerfile; seq 3 >items`, dir, harness.Busybox)
	t.Cleanup(func() { removeImage(t, "ecs.internal/job") })
	var names []string
	for _, version := range []string{"1", "2"} {
		runOnHost(t, `echo "echo -n v$2-\$1," >$1/job`, dir, version)
		name := c.prints(t, "build", "-t", "job:"+version, dir)
		names = append(names, name)
		for _, agent := range c.Agents() {
			got := c.prints(t, "batch", "run", "--input", dir+"/items", "--constraint", "node.name=="+agent.Name, name)
			if want := fmt.Sprintf("v%[1]s-1,v%[1]s-2,v%[1]s-3,", version); strings.ReplaceAll(got, "\n", "") != want {
				t.Errorf("on %s: got %q, want %q", agent.Name, got, want)
			}
			if n := c.lastFetch(t, agent.Name); n < 2000 != (version == "2") {
				t.Errorf("%s has fetched %d bytes of version %s, want all of the first and only the change of the second", agent.Name, n, version)
			}
		}
	}
	if _, stderr, _ := c.secondKey(t).Ecsctl("run", names[0]); !strings.Contains(stderr, "has no image") {
		t.Errorf("another key: got %s", stderr)
	}

	// A link to a missing file passes the control node, but no engine can unpack it.
	var link bytes.Buffer
	tar.NewWriter(&link).WriteHeader(&tar.Header{Typeflag: tar.TypeLink, Name: "a", Linkname: "missing"})
	prog := progLayer(t)
	for name, image := range map[string]struct {
		layers  []layers.Layer
		outcome string
	}{
		"broken":  {[]layers.Layer{prog, layers.Of(link.Bytes())}, api.OutcomeImageInvalid},
		"tallest": {append(slices.Repeat([]layers.Layer{layers.File("a", "b")}, scale.Of(2, api.MaxImageLayers-2)), layers.Of(nil), prog), api.OutcomeExited},
	} {
		stored, _, err := layers.Push(t.Context(), c.Client(t), name, image.layers...)
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, name)
		for _, agent := range c.Agents() {
			got := c.Run(t, 0, api.TaskRequest{Image: stored.Name, Command: []string{"/prog", "print", "hi"}, Placement: api.Placement{Constraints: []string{"node.name==" + agent.Name}}})
			if got.Outcome != image.outcome || regexp.MustCompile(`[0-9a-f]{64}|agents/`).MatchString(got.Reason) {
				t.Errorf("%s on %s: got %s (%s), want %s without a digest or a tag of the engine", name, agent.Name, got.Outcome, got.Reason, image.outcome)
			}
		}
	}

	// An engine shares layers by these digests with any image that names them.
	known := regexp.MustCompile(fmt.Sprintf("%s|%x", prog.Digest[len("sha256:"):], sha256.Sum256(prog.Gzip)))
	for _, e := range engines[:2] {
		has := runOnHost(t, `$1/enter docker inspect $($1/enter docker images -q); find $1/images -path '*/blobs/*'`, e.Dir)
		if !strings.Contains(has, "RootFS") || known.MatchString(has) {
			t.Errorf("the engine has a layer under a digest that others can know:\n%s", has)
		}
	}

	c.prints(t, append([]string{"images", "rm"}, names...)...)
	for _, e := range engines {
		harness.Within(t, 3*time.Minute, "the agents remove the images", func() bool {
			return !hasStoredImages(t, e)
		})
	}
}

func TestAStoredLoginIsUsedForItsOwnerAndItsRegistry(t *testing.T) {
	t.Parallel()
	passwords := map[string]string{"alice": "her-password"}
	hub, other := registry.StartDistribution(t, passwords), registry.StartDistribution(t, passwords)
	image := progImage(t)
	for _, host := range []string{hub.Host, other.Host} {
		if _, err := registry.PushTo(t.Context(), host+"/team/app:1", "alice", "her-password", image); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { removeImage(t, hub.Host+"/team/app") })
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--warm-count", "2", "--default-registry", hub.Host)
	run := func(what string, as *cluster, image string, auth *api.RegistryAuth, want string) {
		t.Helper()
		if got := as.Run(t, 0, api.TaskRequest{Image: image, Command: []string{"/prog", "print", "hi"}, RegistryAuth: auth}); got.Outcome != want {
			t.Errorf("%s: got %s (%s), want %s", what, got.Outcome, got.Reason, want)
		}
	}
	c.Script(t, "echo her-password | ecsctl images login -u alice --password-stdin "+hub.Host+" >/dev/null").Prints(t, "")
	client, private := c.Client(t), hub.Host+"/team/app:1"
	stored, _, err := layers.Push(t.Context(), client, "app", progLayer(t))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{private, stored.Name} {
		c.prints(t, "images", "warm", name, "--count", "1")
		harness.Within(t, time.Minute, "a warm container of "+name, func() bool {
			list, err := client.Images(t.Context(), "")
			return err == nil && slices.ContainsFunc(list.Images, func(i api.Image) bool { return i.Image == name && i.Parked == 1 })
		})
	}
	run("the stored login", c, private, nil, api.OutcomeExited)
	run("the default registry", c, "team/app:1", nil, api.OutcomeExited)
	run("the task's own login", c, private, &api.RegistryAuth{Username: "alice", Password: "wrong"}, api.OutcomeImageDenied)
	run("another registry", c, other.Host+"/team/app:1", nil, api.OutcomeImageNotFound)
	run("another owner", c.secondKey(t), private, nil, api.OutcomeImageNotFound)
	saved := c.prints(t, "commit", c.prints(t, "run", "-d", "--idle", private), "saved")
	if found := runOnHost(t, `grep -rl her-password $1 || true`, c.Dir); strings.TrimSpace(found) != "" {
		t.Errorf("the password is in %s", found)
	}
	c.prints(t, "images", "logout", hub.Host)
	run("after the logout", c, private, nil, api.OutcomeImageNotFound)
	hub.Stop()
	run("a commit without the registry of its base", c, saved, nil, api.OutcomeExited)
}
