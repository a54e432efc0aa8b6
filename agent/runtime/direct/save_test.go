//go:build full

package direct_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"
	"github.com/google/go-cmp/cmp"

	"ecs/agent/runtime"
	"ecs/agent/runtime/direct"
	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/ops/package/rootfs"
	"ecs/test/harness/scale"
	"ecs/test/images"
)

// saving is a test fixture for saving a sandbox's files. It acts as an agent that runs one sandbox at a time.
type saving struct {
	box
	cfg       direct.Config
	runtime   *direct.Runtime
	isolation task.Isolation
	deadline  func() time.Duration // deadline gives new sandboxes their lease. If nil, they have none.
	request   runtime.StartRequest // request is the request that started the current sandbox.
	// layers holds the layers of the sandbox's image. If it is nil, the next call of s.commit exports all files of that
	// image as a single layer.
	layers  [][]byte
	changes [][]byte // changes holds the layers that saves have added on top of the image.
	saved   []string // saved holds the digests of the layers in changes.
	loaded  []string
	list    string // list is the shell command that lists the sandbox's files.
}

func newSaving(t *testing.T, c *client.Client, mode direct.Mode, isolation task.Isolation) *saving {
	if err := images.EnsureTree(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	s := &saving{box: box{t: t}, isolation: isolation, list: images.ListTree}
	t.Cleanup(func() {
		for _, name := range s.loaded {
			if _, err := c.ImageRemove(context.Background(), name, image.RemoveOptions{}); err != nil {
				t.Error(err)
			}
		}
	})
	s.cfg = direct.Config{Client: c, Cluster: newCluster(t, c), Node: "n1", Mode: mode, StateDir: t.TempDir()}
	s.runtime = runtimeWith(t, s.cfg)
	return s
}

func (s *saving) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *saving) use(c runtime.Container, err error) {
	s.t.Helper()
	s.check(err)
	s.box = box{sandbox.Client{Open: c.(runtime.Tunneler).Tunnel}, s.t, c}
}

// open removes the current sandbox, if any, and starts a new one from the named image. If warm is true, the new sandbox
// starts in a warm container.
func (s *saving) open(name string, warm bool) {
	s.t.Helper()
	ctx := s.t.Context()
	s.changes, s.saved = nil, nil
	if s.container != nil {
		s.check(s.container.Kill(ctx))
		s.check(s.container.Remove(ctx))
	}
	if s.cfg.Mode == direct.ModeDirect {
		_, err := s.runtime.Probe(ctx)
		s.check(err)
	}
	s.request = requestOf(imageOf(s.t, s.cfg.Client, name), task.Spec{Idle: true, Exec: true, DefaultCaps: true, Isolation: s.isolation})
	s.request.SecretEnv, s.request.Output, s.request.Deadline = []string{"SECRET=kept"}, runtime.Sink{Stdout: io.Discard, Stderr: io.Discard}, s.deadline
	if shape := s.request.Spec.Shape(); warm {
		shape.Image = s.request.Image.ID
		ready, err := s.runtime.StartWarm(ctx, runtime.WarmSpec{Shape: shape})
		s.check(err)
		s.use(ready.Bind(ctx, s.request))
	} else {
		s.use(s.runtime.Create(ctx, s.request))
	}
	s.check(s.container.Start(ctx))
	if id := s.container.Stats(ctx).ID; strings.Contains(id, ".") != (s.cfg.Mode == direct.ModeDirect) {
		s.t.Fatalf("container %s was not started by the runtime %s", id, s.cfg.Mode)
	}
}

// adopt simulates a restart of the agent. It closes the runtime, and lets a new runtime take over the sandbox.
func (s *saving) adopt() {
	s.t.Helper()
	s.check(s.runtime.Close(s.t.Context()))
	s.runtime = runtimeWith(s.t, s.cfg)
	s.use(s.runtime.Adopt(s.t.Context(), runtime.Adoption{AttemptID: s.request.AttemptID, Spec: s.request.Spec, Output: s.request.Output, Deadline: s.deadline}))
}

// sh runs a script that has to succeed.
func (s *saving) sh(script string) string {
	s.t.Helper()
	out, status := s.run(shell("set -e; " + script))
	if status.Exit == nil || status.Exit.Code != 0 {
		s.t.Fatalf("%s: %+v: %s", script, status.Exit, out[max(0, len(out)-1000):])
	}
	return out
}

// save saves the sandbox's changes since its last save, and updates s.changes and s.saved.
func (s *saving) save() {
	s.t.Helper()
	spool, err := os.CreateTemp(s.t.TempDir(), "")
	s.check(err)
	defer spool.Close()
	var layer bytes.Buffer
	changes, err := s.saver().WriteChanges(s.t.Context(), &layer,
		runtime.SaveRequest{Saved: s.saved, MaxGrowth: 1 << 30, Spool: spool})
	s.check(err)
	if s.saved = changes.Layers; layer.Len() > 0 {
		s.changes = append(s.changes[:len(s.saved)-1], layer.Bytes())
	}
	s.changes = s.changes[:len(s.saved)]
}

// commit saves the sandbox and assembles an image from the saved layers, as a control node would. It loads the image
// into Docker and returns the image's name.
func (s *saving) commit() (name string) {
	s.t.Helper()
	ctx, files := s.t.Context(), s.saver()
	origin, err := files.Origin(ctx)
	s.check(err)
	if origin.ID != s.request.Image.ID || !bytes.Contains(origin.Config, []byte("PATH=")) || bytes.Contains(origin.Config, []byte("ECS_INIT")) {
		s.t.Errorf("got the image %s with %s, want %s with its own configuration", origin.ID, origin.Config, s.request.Image.ID)
	}
	var base bytes.Buffer
	s.save()
	if origin.Included {
		s.layers = nil
	} else if s.layers == nil {
		s.check(files.WriteBase(ctx, &base))
		s.layers = [][]byte{base.Bytes()}
	}
	s.layers = append(s.layers, s.changes...)
	return s.load(origin)
}

func (s *saving) load(origin runtime.Origin) (name string) {
	s.t.Helper()
	name = fmt.Sprintf("ecs-test/saved-%s:%d", s.cfg.Cluster, len(s.loaded))
	var entries []rootfs.Entry
	var digests, paths []string
	for i, layer := range s.layers {
		digests, paths = append(digests, fmt.Sprintf("sha256:%x", sha256.Sum256(layer))), append(paths, fmt.Sprint(i, ".tar"))
		entries = append(entries, rootfs.File(paths[i], 0o644, layer))
	}
	type object = map[string]any
	for file, value := range (object{
		"manifest.json": []object{{"Config": "config.json", "RepoTags": []string{name}, "Layers": paths}},
		"config.json": object{"os": "linux", "architecture": path.Base(origin.Platform), "author": name, "config": json.RawMessage(origin.Config),
			"rootfs": object{"type": "layers", "diff_ids": digests}},
	}) {
		text, err := json.Marshal(value)
		s.check(err)
		entries = append(entries, rootfs.File(file, 0o644, text))
	}
	archive, err := rootfs.Pack(entries)
	s.check(err)
	answer, err := s.cfg.Client.ImageLoad(s.t.Context(), bytes.NewReader(archive), client.ImageLoadWithQuiet(true))
	s.check(err)
	defer answer.Body.Close()
	s.loaded = append(s.loaded, name)
	if said, err := io.ReadAll(answer.Body); err != nil || bytes.Contains(bytes.ToLower(said), []byte("error")) {
		s.t.Fatalf("load the image: %s %v", said, err)
	}
	return name
}

// nextGeneration runs a script in the sandbox, saves the sandbox as an image, and starts a new sandbox from that image.
// It checks that the new sandbox has the same files as the old one.
func (s *saving) nextGeneration(script string, warm bool) {
	s.t.Helper()
	want := s.sh(script + "\n" + s.list)
	s.open(s.commit(), warm)
	if diff := cmp.Diff(strings.Split(want, "\n"), strings.Split(s.sh(s.list), "\n")); diff != "" {
		s.t.Fatalf("after %s\nthe files differ (-sandbox +image):\n%s", script, diff)
	}
}

// knownTraps holds two shell scripts that change files in ways that are hard to save correctly. Container engines have
// had bugs with some of these changes, and the test's random changes would rarely produce the others. After each
// script, the test saves the sandbox and starts a new one from the saved image.
var knownTraps = []string{`mkdir /traps; cd /traps
	mkdir -p renamed/sub again/sub deep/sub to-link to-file swap1 swap2; for d in */ */sub; do echo $d >$d/file; done
	echo shared >renamed/linked; ln renamed/linked deep/linked; ln -s again to-dir; touch kept $(printf %0255d 1)
	prog capable print ''; mv /tmp/capable .; ln capable capable2`,
	`cd /traps
	mv renamed /traps/deep/moved            # moby/moby#33733
	rm -r again; mkdir -p again/sub         # moby/moby#42662, containers/fuse-overlayfs#136
	rm deep/sub/file $(printf %0255d 1)     # moby/moby#25086
	mv swap1 swap; mv swap2 swap1; mv swap swap2
	rm -r to-link to-file to-dir; ln -s deep to-link; touch to-file; mkdir to-dir; touch to-dir/new
	ln kept kept2; mkdir -p $(seq -s / 40)`}

// checkGenerations checks that saving preserves a sandbox's files. In each round, it changes the files at random and
// replaces the sandbox with one that starts from the saved image.
//
// The rounds with i = 1, 4, 7 and 10 cover three more cases:
//
//   - The sandbox runs in a warm container.
//   - A restarted agent takes the sandbox over.
//   - The image from which the sandbox started is exported as a single layer.
func (s *saving) checkGenerations() {
	s.open(images.Tree, false)
	for i := range scale.Of(2, 12) {
		script := images.MutateTree(i, 150)
		if i < len(knownTraps) {
			script += "\n" + knownTraps[i]
		}
		if s.isolation != "" { // Programs in gVisor cannot set file capabilities.
			script = strings.Replace(script, "prog capable print ''", "touch /tmp/capable", 1)
		}
		s.sh("head -c 2000000 /dev/zero >/ballast; " + images.MutateTree(100+i, 50))
		s.save()
		if i%3 == 1 {
			s.layers = nil
			s.adopt()
		}
		s.nextGeneration(script, i%3 == 0)
	}
}

// checkAgentsFilesStayOut checks that a save leaves out the directory that the agent mounts at /.ecs, even if the mount
// ends up at another path. The test makes /.ecs a symbolic link to /elsewhere in the sandbox's image, so that Docker
// mounts the directory there.
func (s *saving) checkAgentsFilesStayOut() {
	origin, err := s.saver().Origin(s.t.Context())
	s.check(err)
	link, err := rootfs.Pack([]rootfs.Entry{rootfs.Dir("elsewhere", 0o755), rootfs.Link(".ecs", "/elsewhere")})
	s.check(err)
	s.layers = append(s.layers, link)
	s.open(s.load(origin), false)
	s.sh("test -e /elsewhere/init; head -c 20000000 /dev/zero >/written")
	if n, err := s.container.Written(s.t.Context()); n.Bytes < 20e6 || err != nil {
		s.t.Errorf("got %d written bytes and %v, want at least 20 MB", n, err)
	}
	if s.save(); bytes.Contains(s.changes[0], []byte("elsewhere/init")) {
		s.t.Error("the layer has the files of the agent's directory")
	}
}

// inBothModes runs a test with containers that the engine starts, and with those that are started directly.
func inBothModes(t *testing.T, test func(*saving)) {
	for _, mode := range []direct.Mode{direct.ModeDocker, direct.ModeDirect} {
		t.Run(string(mode), func(t *testing.T) {
			t.Parallel()
			test(newSaving(t, rootEngine(t), mode, ""))
		})
	}
}

func TestSavedFilesAreTheSame(t *testing.T) {
	t.Parallel()
	inBothModes(t, (*saving).checkGenerations)
}

func TestOnlyChangesAreSaved(t *testing.T) {
	t.Parallel()
	inBothModes(t, func(s *saving) {
		wantUnchanged := func(want bool, when string) {
			// After two calls that find no change, Unchanged may answer from a cache. The third call tests that cache.
			for range 3 {
				if got := s.saver().Unchanged(s.t.Context(), runtime.SaveRequest{Saved: s.saved}); got != want {
					s.save()
					s.t.Fatalf("%s, Unchanged returns %t: %.1000q", when, got, bytes.ReplaceAll(s.changes[len(s.changes)-1], []byte{0}, nil))
				}
			}
		}
		s.open(images.Busybox, false)
		s.sh("true")
		wantUnchanged(true, "at the start")
		s.sh("head -c 2000000 /dev/zero >/large; mkfifo /in /out; (set +e; read x </in; echo >/small; echo >/out; read x </in) >/dev/null 2>&1 &")
		wantUnchanged(false, "after a command")
		s.save()
		s.adopt()
		s.sh("true")
		wantUnchanged(true, "after a restart of the agent")
		root := fmt.Sprintf("/proc/%d/root/", s.container.Stats(s.t.Context()).PID)
		s.check(os.WriteFile(root+"in", nil, 0))
		_, err := os.ReadFile(root + "out")
		s.check(err)
		wantUnchanged(false, "after a write in the background")
		if s.save(); len(s.changes) != 2 || len(s.changes[1]) > 10_000 {
			s.t.Errorf("got %d layers, and %d bytes in the last", len(s.changes), len(s.changes[len(s.changes)-1]))
		}
	})
}

func (s *saving) saver() runtime.Saver { return s.container.(runtime.Saveable).Saver() }
