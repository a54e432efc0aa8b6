package main

import "context"

// These are the values of the agent's setting runtime.
const (
	directRuntime = "direct"
	dockerRuntime = "docker"
)

// imagePart is a part of the benchmark that measures images. It runs in a child process; see largeImageCommand.
type imagePart struct {
	name        string
	nodes       int  // the number of engines beside that of the laptop
	large       bool // whether the registry needs the large image
	currentOnly bool // whether the part needs the containerd image store
	measure     func(*largeBench, context.Context) error
}

// imageParts are in the order in which they run.
var imageParts = []imagePart{
	{name: "largeimage", nodes: spreadNodes, large: true, measure: (*largeBench).largeImage},
	{name: "largepull", nodes: 1, large: true, measure: (*largeBench).largePull},
	{name: "desktop", nodes: 1, large: true, currentOnly: true, measure: (*largeBench).desktop},
	{name: "smallimage", nodes: 2, measure: (*largeBench).smallImage},
}

// imageRuns returns the field of the report for one of imageParts.
func (r *report) imageRuns(part string) *[]largeImageRun {
	return map[string]*[]largeImageRun{
		"largeimage": &r.LargeImage,
		"largepull":  &r.LargePull,
		"desktop":    &r.Desktop,
		"smallimage": &r.SmallImage,
	}[part]
}

func (b *largeBench) largeImage(ctx context.Context) error {
	nodes := b.job.Nodes
	b.do(ctx,
		b.on(nodes[:1], directRuntime, b.pull, b.pauses),
		b.on(nodes[1:2], directRuntime, b.stored, b.edits),
		b.on(nodes, directRuntime, b.spread))
	return b.err
}

// largePull measures an agent whose containers Docker Engine starts, so that the image has to get into the engine.
func (b *largeBench) largePull(ctx context.Context) error {
	return b.on(b.job.Nodes, dockerRuntime, func(ctx context.Context) error {
		docker := b.time(ctx, b.sh("docker pull -q %s; docker run --network=none %[1]s true", b.image))
		ecs := b.timeAndWeigh(ctx, b.firstTask(b.image))
		b.row("first task of a registry's image, runtime docker", ecs, "docker pull and run", docker, 0)
		return b.err
	})(ctx)
}

// desktop swaps the engines, so that the caller's engine is in another network namespace than ecsctl.
func (b *largeBench) desktop(ctx context.Context) error {
	b.callerEngine = b.job.Nodes[0]
	return b.on([]imageHost{b.job.Laptop}, directRuntime, b.sh("docker pull -q %s", b.image), b.edits)(ctx)
}
