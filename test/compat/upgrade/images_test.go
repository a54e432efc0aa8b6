//go:build full && long

package upgrade

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"ecs/ops/package/rootfs"
	"ecs/proto/api"
	"ecs/test/fake/layers"
	"ecs/test/fake/registry"
	"ecs/test/images"
)

// lastWithEngineLayers is the last release whose agents keep all layers in Docker Engine.
const lastWithEngineLayers = "1.3.0"

func TestImagesAndPausedSandboxesSuitOldAndNewAgents(t *testing.T) {
	old, fresh := release(t, lastWithEngineLayers), today(t)
	ctx, cancel := context.WithTimeout(life, 10*stepWithin)
	defer cancel()
	m := newMixed(t, old)
	upgraded, outdated := m.agents()[0], m.agents()[1]

	// The upgraded agent has never had the first images, and has the second ones in its engine.
	unseen, seen := m.images(ctx, old, "unseen"), m.images(ctx, old, "seen")
	paused := slices.Concat(m.open(ctx, outdated, unseen), m.open(ctx, upgraded, seen))
	m.pause(ctx, paused)
	adopted := m.open(ctx, upgraded, seen)

	must(t, "upgrade the control node", m.controls()[0].install(ctx, fresh))
	must(t, "upgrade an agent", upgraded.replaceAgent(ctx, fresh))
	m.resume(ctx, upgraded, paused)
	m.travel(ctx, slices.Concat(paused, adopted), upgraded, outdated)
	m.travel(ctx, m.open(ctx, upgraded, slices.Concat(unseen, seen)), outdated)

	newImagesTravel := func(name string) {
		m.travel(ctx, m.open(ctx, upgraded, m.images(ctx, fresh, name+"-on-new")), outdated, upgraded)
		m.travel(ctx, m.open(ctx, outdated, m.images(ctx, fresh, name+"-on-old")), upgraded, outdated)
	}
	newImagesTravel("reversible")
	m.ecsctl(ctx, fresh, "cluster", "upgrade", "finalize")
	newImagesTravel("finalized")
}

// mixed is a cluster with a registry, whose sandboxes go from one agent to the other.
type mixed struct {
	*cluster
	t      *testing.T
	client *api.Client
	hub    *registry.Pusher
}

// traveller is a sandbox with the listing of its files at its last pause.
type traveller struct {
	*api.Sandbox
	image, files string
	pauses       int
}

func newMixed(t *testing.T, p programs) *mixed {
	host := registry.StartDistribution(t, nil).Host
	removePulledImages(t, host)
	c := start(t, p, "--controls", "1", "--agent-cpus", "16", "--default-registry", host)
	client, err := c.Client()
	must(t, "make a client", err)
	t.Cleanup(client.Close)
	return &mixed{c, t, client, registry.NewPusher(host)}
}

func (m *mixed) ecsctl(ctx context.Context, p programs, args ...string) {
	m.t.Helper()
	_, said, err := p.ecsctl(ctx, m.cluster, args...)
	must(m.t, fmt.Sprint("ecsctl ", args, ": ", said), err)
}

// imageFiles are the files below /work that the deletions in the layers of push leave.
const imageFiles = "./changed ./doomed/0 ./doomed/1 ./doomed/2 ./opaque/new"

// push puts an image into the registry whose upper layers no other image has.
func (m *mixed) push(ctx context.Context, name string) string {
	dir := func(path string) rootfs.Entry { return rootfs.Dir("work/"+path, 0o755) }
	file := func(path string) rootfs.Entry { return rootfs.File("work/"+path, 0o644, []byte(name)) }
	mark := func(path string) rootfs.Entry { return rootfs.File("work/"+path, 0o644, nil) }
	busybox, err := images.BusyboxTar(ctx)
	must(m.t, "pack busybox", err)
	stack := []layers.Layer{layers.Of(busybox)}
	for _, entries := range [][]rootfs.Entry{
		{file("changed"), file("deleted"), dir("gone"), file("gone/old"), dir("opaque"), file("opaque/old")},
		{mark(".wh.deleted"), dir("opaque"), mark("opaque/.wh..wh..opq"), file("opaque/new").Of(1000), rootfs.Link("work/link", "changed")},
		{mark(".wh.gone"), dir("doomed"), file("doomed/0"), file("doomed/1"), file("doomed/2")},
	} {
		plain, err := rootfs.Pack(slices.Insert(entries, 0, rootfs.Dir("work", 0o755)))
		must(m.t, "pack a layer", err)
		stack = append(stack, layers.Of(plain))
	}
	ref, err := m.hub.Push(ctx, name, stack...)
	must(m.t, "push to the registry", err)
	return ref
}

// images returns a new image in the registry, and another that the ecsctl of a version has stored.
func (m *mixed) images(ctx context.Context, p programs, name string) []string {
	m.t.Helper()
	source := m.push(ctx, name+"-source")
	out, err := exec.CommandContext(ctx, "docker", "pull", "-q", source).CombinedOutput()
	must(m.t, "docker pull: "+string(out), err)
	m.ecsctl(ctx, p, "images", "push", source, "-t", name)
	return []string{m.push(ctx, name), api.StoredImagePrefix + name}
}

// only drains all agents but one.
func (m *mixed) only(ctx context.Context, on *node) {
	m.t.Helper()
	for _, n := range m.agents() {
		verb := "drain"
		if n == on {
			verb = "undrain"
		}
		m.ecsctl(ctx, m.controls()[0].runs, "nodes", verb, n.Name)
	}
}

// open starts a sandbox of each image on an agent.
func (m *mixed) open(ctx context.Context, on *node, names []string) (boxes []*traveller) {
	m.t.Helper()
	m.only(ctx, on)
	for _, name := range names {
		opened, err := m.client.OpenSandbox(ctx, api.TaskRequest{Image: name, Resources: api.Resources{Memory: 64 << 20}})
		must(m.t, "open a sandbox of "+name+" on version "+on.runs.version, err)
		box := &traveller{Sandbox: opened, image: name}
		m.sees(ctx, box, on, "find . -type f | sort | xargs", imageFiles)
		boxes = append(boxes, box)
	}
	return boxes
}

const listWork = `find . | sort | xargs stat -c '%N %F %a %u:%g'; find . -type f | sort | xargs md5sum`

// pause first changes a file, deletes one of the image, and replaces a directory of the previous pause.
func (m *mixed) pause(ctx context.Context, boxes []*traveller) {
	m.t.Helper()
	for _, box := range boxes {
		box.files = m.sh(ctx, box, fmt.Sprintf("hostname >>changed; rm doomed/%d; rm -rf own; mkdir own; touch own/%[1]d; %s", box.pauses, listWork))
		box.pauses++
		_, err := box.Pause(ctx)
		must(m.t, "pause a sandbox of "+box.image, err)
	}
}

func (m *mixed) resume(ctx context.Context, on *node, boxes []*traveller) {
	m.t.Helper()
	m.only(ctx, on)
	for _, box := range boxes {
		_, err := box.Resume(ctx, 0)
		must(m.t, "resume a sandbox of "+box.image+" on version "+on.runs.version, err)
		m.sees(ctx, box, on, listWork, box.files)
	}
}

// travel pauses the sandboxes and resumes them on each of the agents in turn. Then it ends them.
func (m *mixed) travel(ctx context.Context, boxes []*traveller, route ...*node) {
	m.t.Helper()
	for _, next := range route {
		m.pause(ctx, boxes)
		m.resume(ctx, next, boxes)
	}
	for _, box := range boxes {
		must(m.t, "end a sandbox", box.Kill(ctx))
	}
}

// sees checks where a sandbox runs, and what a script prints in it.
func (m *mixed) sees(ctx context.Context, box *traveller, on *node, script, want string) {
	m.t.Helper()
	task, err := m.client.Get(ctx, box.ID())
	must(m.t, "find a sandbox", err)
	if got, zone := m.sh(ctx, box, script), task.Attempts[len(task.Attempts)-1].Zone; got != want || zone != on.Zone {
		m.t.Fatalf("%s on version %s after %d pauses: got in zone %s:\n%s\nwant in zone %s:\n%s", box.image, on.runs.version, box.pauses, zone, got, on.Zone, want)
	}
}

func (m *mixed) sh(ctx context.Context, box *traveller, script string) string {
	m.t.Helper()
	got, err := box.Run(ctx, api.ExecRequest{Command: []string{"sh", "-ec", "cd /work; " + script}})
	must(m.t, "run a command in a sandbox of "+box.image, err)
	if got.ExitCode == nil || *got.ExitCode != 0 {
		m.t.Fatalf("%q has failed in a sandbox of %s: %s", script, box.image, got.Stderr.Data)
	}
	return strings.TrimSpace(got.Stdout.Data)
}
