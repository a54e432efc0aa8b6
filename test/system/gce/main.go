// Command gce shows the whole life of a cluster on Google Compute Engine, without Google: the
// APIs are a fake on this machine, whose instances are machines in containers.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"

	"ecs/internal/gce"
	"ecs/test/system/gce/life"
)

func main() {
	drains := flag.Int("drains", 20, "restart control nodes `N` times, one after the other, under load")
	flag.Parse()
	ctx, stop := life.Interruptible()
	defer stop()
	if err := show(ctx, *drains); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func show(ctx context.Context, drains int) (err error) {
	fmt.Println("Building the file system of the machines if there is none yet")
	s, err := newStage(ctx, func(line string) { fmt.Printf("         (%s)\n", line) })
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.end()) }()
	if err := os.Setenv(gce.EndpointVariable, s.cloud.Endpoint()); err != nil {
		return err
	}
	if err := life.Run(ctx, s.options(".", "bin/demo-gce", os.Stdout), s.steps(drains)); err != nil {
		return err
	}
	return s.check()
}
