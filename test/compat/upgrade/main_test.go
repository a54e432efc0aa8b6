//go:build full

// Package upgrade upgrades clusters of real processes node by node, from every
// release to the current programs and from these to an artificial next version, while
// tasks run. `make test-all` runs one upgrade and the sandboxes of one release; -all runs every case.
package upgrade

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/client"
	"golang.org/x/sys/unix"

	"ecs/test/images"
)

var (
	everything = flag.Bool("all", false, "upgrade every release in every order, and to an artificial next version")
	// life ends with Ctrl-C, so that tests fail and clean up.
	life   context.Context
	engine *client.Client
	builds *builder
)

// cleanWithin is how long it may take to remove a cluster.
const cleanWithin = 2 * time.Minute

func TestMain(m *testing.M) {
	flag.Parse()
	os.Exit(run(m))
}

func run(m *testing.M) int {
	var stop func()
	life, stop = signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	// A test that takes too long ends before `go test` kills it, so that it can clean up.
	if limit := flag.Lookup("test.timeout").Value.(flag.Getter).Get().(time.Duration); limit > 2*cleanWithin {
		var cancel func()
		life, cancel = context.WithTimeout(life, limit-cleanWithin)
		defer cancel()
	}
	// The daemons of `ecsctl dev up` continue after it has ended. They become children of
	// this process, which waits for them.
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		fmt.Println("become the parent of orphaned processes:", err)
		return 1
	}
	dir, err := os.MkdirTemp("", "ecs-upgrade-")
	if err != nil {
		fmt.Println(err)
		return 1
	}
	defer os.RemoveAll(dir)
	if err := os.Setenv("XDG_CONFIG_HOME", dir); err != nil { // ecsctl must not touch the developer's contexts
		fmt.Println(err)
		return 1
	}
	builds = &builder{dir: dir}
	if engine, err = client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation()); err != nil {
		fmt.Println(err)
		return 1
	}
	defer engine.Close()
	ctx, cancel := context.WithTimeout(life, time.Minute)
	defer cancel()
	if err := images.EnsureDemo(ctx, engine); err != nil {
		fmt.Printf("no engine or no test image: %v\nrun: test/scripts/setup/engine.sh up\n", err)
		return 1
	}
	return m.Run()
}
