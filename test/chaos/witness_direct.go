package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"ecs/agent/runtime/direct"
	"ecs/agent/runtime/direct/oci"
	"ecs/test/chaos/check"
)

// runDirect is run, and also watches containers that are started without the engine. Their directories are
// ...@NODE/TASK.ATTEMPT.EPOCH.NUMBER.
func (w *containerWitness) runDirect(ctx context.Context) {
	var others sync.WaitGroup
	defer others.Wait()
	others.Go(func() { w.run(ctx) })
	ran := false
	info, err := w.engine.Info(ctx)
	for err == nil && ctx.Err() == nil {
		var dirs []string
		dirs, err = direct.Containers(info, w.cluster.name, "*")
		for _, dir := range dirs {
			ran = w.openDirect(dir) || ran
		}
		pauseFor(ctx, 20*time.Millisecond)
	}
	if err == nil && !ran {
		err = errors.New("no program ran in a container that was started directly")
	}
	w.note(err)
}

// openDirect reports whether the container's program has started.
func (w *containerWitness) openDirect(dir string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.open[dir] != nil {
		return true
	}
	f, err := os.Open(filepath.Join(dir, "upper", beatFile))
	if err != nil {
		return false
	}
	id, home := strings.Split(filepath.Base(dir), "."), filepath.Dir(dir)
	attempt, _ := strconv.Atoi(id[1]) // the checks report an attempt that does not exist
	w.keep(dir, f, check.Life{Task: id[0], Attempt: attempt, Node: home[strings.LastIndex(home, "@")+1:]})
	return true
}

// direct removes the containers that a run's agents have started directly, beside any of its engines.
func (r remains) direct(ctx context.Context) error {
	info, err := r.engine.Info(ctx)
	if err != nil {
		return err
	}
	for _, root := range []string{info.DockerRootDir, "/var/lib/containerd", filepath.Join(runsDir, r.prefix+"*", "*", "*", "data")} {
		homes, _ := filepath.Glob(filepath.Join(root, "ecs-direct@"+r.prefix+"*")) // the pattern is valid
		for _, home := range homes {
			_, failed := oci.RemoveAll(ctx, home)
			err = errors.Join(err, failed)
		}
	}
	return err
}
