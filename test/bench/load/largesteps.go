package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/client"
	"golang.org/x/sys/unix"

	"ecs/ops/devcluster"
	"ecs/proto/api"
	"ecs/test/fake/layers"
	"ecs/test/fake/registry"
	"ecs/test/images"
)

// These are the sizes of the measurement of downloads.
const spreadImages, spreadTasks, spreadNodes = 9, 4, 3

// largeBench has the steps of imageParts.
type largeBench struct {
	stopwatch
	job     largeImageJob
	hub     *registry.Pusher
	base    layers.Layer
	image   string // the base in the registry
	zstd    cost
	cluster *cluster
	box     *api.Sandbox // the latest one; all end with their cluster
	found   largeImageRun

	callerEngine imageHost // the one that docker and ecsctl use
}

// runLargeImage is largeImageCommand. It prints its result as JSON.
func runLargeImage(ctx context.Context, job string) (err error) {
	b := &largeBench{hub: registry.NewPusher(localRegistry)}
	if err := json.Unmarshal([]byte(job), &b.job); err != nil {
		return err
	}
	b.settleWithin, b.base.Digest, b.found.Image = b.job.SettleWithin, b.job.Digest, b.job.Image
	b.found.Part = b.job.Part
	b.callerEngine = b.job.Laptop
	part := imageParts[slices.IndexFunc(imageParts, func(p imagePart) bool { return p.name == b.job.Part })]
	if part.large {
		if b.base.Gzip, err = os.ReadFile(b.job.Packed); err != nil {
			return err
		}
		b.image = b.push(ctx, "large", b.base)
	}
	if err := part.measure(b, ctx); err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(b.found)
}

// on returns a step that runs others on a new cluster with one agent for each engine.
func (b *largeBench) on(nodes []imageHost, agentRuntime string, steps ...step) step {
	settings := options{port: b.job.Port, bin: b.job.Bin}.installation()
	settings.Agents, settings.DockerHost, settings.DefaultRegistry = len(nodes), nodes[0].address(), localRegistry
	settings.Runtime = agentRuntime
	settings.AgentCPUs = spreadImages * spreadTasks * 1000 // so that placement has the choice
	// The bridges of the engines are in other network namespaces.
	settings.Settings = []devcluster.Setting{{Target: "agent", Name: "egress", Value: "false"}}
	for i, node := range nodes {
		settings.Settings = append(settings.Settings, devcluster.Setting{Target: fmt.Sprint("a", i+1), Name: "docker_host", Value: node.address()})
	}
	return func(ctx context.Context) error {
		engine, err := client.NewClientWithOpts(client.WithHost(settings.DockerHost), client.WithAPIVersionNegotiation())
		if err != nil {
			return err
		}
		defer engine.Close()
		return withCluster(ctx, engine, settings, func(c *cluster) error {
			b.cluster, b.found.Engine = c, c.info.ServerVersion+" with "+c.info.Driver
			b.engine, b.agentData, b.store = string(nodes[0]), filepath.Join(c.Dir, "a1", "data"), filepath.Join(c.Dir, "objects")
			b.do(ctx, b.weigh)
			b.do(ctx, steps...)
			return b.err
		})
	}
}

func (b *largeBench) row(name string, ecs cost, peer string, beside cost, wanted float64) {
	b.found.Rows = append(b.found.Rows, largeImageRow{name, ecs, peer, beside.Seconds, wanted})
}

// pull also gives the caller's engine the image, which the later steps need.
func (b *largeBench) pull(ctx context.Context) error {
	docker := b.time(ctx, b.sh("docker pull -q %s", b.image))
	b.row("first task of a registry's image", b.timeAndWeigh(ctx, b.firstTask(b.image)), "docker pull", docker, 0.6)
	return b.err
}

func (b *largeBench) pauses(ctx context.Context) error {
	b.do(ctx, b.cacheArchive())
	b.zstd = b.time(ctx, b.sh(`zstd -1 -T0 <"$ARCHIVE" >/dev/null`))
	b.do(ctx, b.openAndWork)
	b.row("first pause with periodic saves", b.timeAndWeigh(ctx, b.pause), "zstd -1", b.zstd, 2)
	b.do(ctx, b.deleteSandbox, b.open(b.image))
	b.row("first pause of its sandbox", b.timeAndWeigh(ctx, b.pause), "zstd -1", b.zstd, 2)
	first := b.timeAndWeigh(ctx, b.resume)

	var docker, later, sharing []cost
	for i := range b.job.Rounds {
		b.do(ctx, b.sh("docker run -d --network=none --name box%d %s sleep 1d; docker exec box%[1]d sh -c 'echo hi >/new'", i, b.image))
		docker = append(docker, b.time(ctx, b.sh("docker run --network=none $(docker commit box%d) cat /new", i)))
		b.do(ctx, b.open(b.image), b.pause)
		later = append(later, b.timeAndWeigh(ctx, b.resume))
		name := fmt.Sprint("second", i)
		b.do(ctx, b.open(b.push(ctx, name, b.base, layers.File(name, name))))
		sharing = append(sharing, b.timeAndWeigh(ctx, b.pause, b.resume))
	}
	const peer = "docker commit and run"
	b.row("its resume on the same node", first, peer, typical(docker), 1)
	b.row("the resume of further sandboxes", typical(later), peer, typical(docker), 1)
	b.row("pause and resume with a second image", typical(sharing), peer, typical(docker), 2)
	return b.err
}

func (b *largeBench) stored(ctx context.Context) error {
	b.row("first push of the image", b.timeAndWeigh(ctx, b.sh("ecsctl images push %s -t large", b.image)), "zstd -1", b.zstd, 0)
	b.do(ctx, b.sh("mkdir unpacked"), b.cacheArchive())
	tar := b.time(ctx, b.sh(`tar xf "$ARCHIVE" -C unpacked`))
	began := time.Now()
	unix.Sync()
	synced := cost{Seconds: tar.Seconds + time.Since(began).Seconds()}
	ecs := b.timeAndWeigh(ctx, b.firstTask(api.StoredImagePrefix+"large"))
	b.row("first task of a stored image", ecs, "tar x", tar, 2.5)
	b.row("the same", ecs, "tar x and sync", synced, 0)
	return b.err
}

// edits gives each build another line, so that none finds its layer in the cache. The first round is not counted.
func (b *largeBench) edits(ctx context.Context) error {
	b.do(ctx, b.sh(`mkdir app; printf 'FROM %s\nCOPY job /\nCMD ["sh", "/job"]\n' >app/Dockerfile`, b.image))
	edited := func(build, run string) step {
		return b.sh(`echo echo %s >app/job; %s; test "$(%s)" = %[1]s`, rand.Text(), build, run)
	}
	var docker, ecs []cost
	for range 1 + b.job.Rounds {
		docker = append(docker, b.time(ctx, edited("docker build -t app app", "docker run --rm --network=none app")))
		ecs = append(ecs, b.timeAndWeigh(ctx, edited("ecsctl build -t app app", "ecsctl run "+api.StoredImagePrefix+"app")))
	}
	b.row("change one line, build and run", typical(ecs[1:]), "docker build and run", typical(docker[1:]), 3)
	return b.err
}

// spread submits the tasks of small images without waiting, image after image, and counts the downloads in the agents' logs.
func (b *largeBench) spread(ctx context.Context) error {
	busybox, err := images.BusyboxTar(ctx)
	var names, ids []string
	for i := range spreadImages {
		name := fmt.Sprint("spread", i)
		names = append(names, slices.Repeat([]string{b.push(ctx, name, layers.Of(busybox), layers.Noise(name, 20<<20))}, spreadTasks)...)
	}
	if err := errors.Join(err, b.err, b.settle(ctx)); err != nil {
		return err
	}
	for _, name := range names {
		task, err := b.cluster.api.Submit(ctx, api.TaskRequest{Image: name, Command: []string{"sleep", "1"}, Resources: api.Resources{Memory: 32 << 20}}, api.SubmitOptions{})
		if err != nil {
			return err
		}
		ids = append(ids, task.ID)
	}
	for _, id := range ids {
		if task, err := b.cluster.api.Wait(ctx, id); err != nil || task.Outcome != api.OutcomeExited {
			return errors.Join(fmt.Errorf("a task has failed: %+v", task), err)
		}
	}
	pulls := 0
	for i := range spreadNodes {
		log, err := os.ReadFile(filepath.Join(b.cluster.Dir, fmt.Sprint("a", i+1), "daemon.log"))
		if err != nil {
			return err
		}
		pulls += strings.Count(string(log), "image pulled")
	}
	if b.found.Downloads = float64(pulls) / spreadImages; pulls < spreadImages {
		return fmt.Errorf("the agents have logged only %d pulls of %d images", pulls, spreadImages)
	}
	return nil
}

// push puts an image into the registry, and returns its name.
func (b *largeBench) push(ctx context.Context, repo string, stack ...layers.Layer) (name string) {
	if b.err == nil {
		name, b.err = b.hub.Push(ctx, repo, stack...)
	}
	return name
}

// sh returns a step that runs a script as the caller. $ARCHIVE is the tar with the image's files.
func (b *largeBench) sh(format string, args ...any) step {
	return func(ctx context.Context) error {
		script := exec.CommandContext(ctx, "sh", "-ec", fmt.Sprintf(format, args...))
		script.Dir, script.WaitDelay = b.job.Dir, time.Second
		script.Env = append(b.cluster.callerEnv(b.job.Dir), "PATH="+b.job.Bin+":"+os.Getenv("PATH"),
			"ARCHIVE="+b.job.Archive, "DOCKER_HOST="+b.callerEngine.address(),
			"DOCKER_CONFIG="+string(b.callerEngine)+"/client")
		_, err := outputOf(script)
		return err
	}
}

// cacheArchive lets tar and zstd read from memory, as ECS does with the files that it has just written.
func (b *largeBench) cacheArchive() step { return b.sh(`cat "$ARCHIVE" >/dev/null`) }

func (b *largeBench) firstTask(image string) step {
	return b.sh("ecsctl run --pull-timeout=30m %s true", image)
}

// open starts a sandbox with one new file.
func (b *largeBench) open(image string) step {
	return func(ctx context.Context) (err error) {
		if b.box, err = b.cluster.api.OpenSandbox(ctx, api.TaskRequest{Image: image, Resources: api.Resources{Memory: 64 << 20}}); err != nil {
			return err
		}
		return b.box.WriteFile(ctx, "/"+b.box.ID(), []byte("hi\n"))
	}
}

// openAndWork starts a sandbox with periodic saves, and uses it for job.WorkBeforePause. That is shorter than the time
// until its first periodic save.
func (b *largeBench) openAndWork(ctx context.Context) (err error) {
	every := api.Duration(5 * time.Minute)
	request := api.TaskRequest{Image: b.image, SaveEvery: &every, Resources: api.Resources{Memory: 64 << 20}}
	b.box, err = b.cluster.api.OpenSandbox(ctx, request)
	if err != nil {
		return err
	}
	script := fmt.Sprintf("sleep %.0f; echo hi | tee /new", b.job.WorkBeforePause.Seconds())
	return expectHi(ctx, b.box, "sh", "-c", script)
}

// deleteSandbox ends the latest sandbox. Its stored image goes with it, so the next pause is a first pause again.
func (b *largeBench) deleteSandbox(ctx context.Context) error {
	return b.sh("ecsctl kill %s", b.box.ID())(ctx)
}

func (b *largeBench) pause(ctx context.Context) error {
	_, err := b.box.Pause(ctx)
	return err
}

// resume ends when a command has read the new file.
func (b *largeBench) resume(ctx context.Context) error {
	if _, err := b.box.Resume(ctx, 0); err != nil {
		return err
	}
	return expectHi(ctx, b.box, "cat", "/"+b.box.ID())
}
