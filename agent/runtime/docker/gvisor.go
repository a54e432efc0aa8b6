package docker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/system"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/task"
)

const (
	// runsc is the file name of gVisor's runtime, and the name under which its own installer
	// registers it.
	runsc = "runsc"
	// installGVisor registers it with what tasks need (runsc flags). Without the first flag, init can't
	// connect to the agent's socket. Without the second, gVisor keeps what a program writes in a format of
	// its own, in which the engine finds no output files.
	installGVisor = "runsc install -- --host-uds=open --overlay2=none && systemctl reload docker"
	// gvisorPids is how many threads gVisor needs for itself.
	gvisorPids = 64
)

func isGVisor(engine system.Info, name string) bool {
	return name == runsc || filepath.Base(engine.Runtimes[name].Path) == runsc
}

// suitsTasks reports whether a runtime is gVisor with the flags of installGVisor.
func suitsTasks(engine system.Info, name string) bool {
	var args []string
	for _, arg := range engine.Runtimes[name].Args {
		if strings.HasPrefix(arg, "-") { // runsc accepts one dash or two
			arg = "--" + strings.TrimLeft(arg, "-")
		}
		args = append(args, arg)
	}
	is := func(flag string, values ...string) bool {
		given := flagValues(args, flag)
		return len(given) > 0 && slices.Contains(values, given[len(given)-1])
	}
	return isGVisor(engine, name) && is("host-uds", "open", "all") && is("overlay2", "none") && !is("network", "none")
}

// gvisorRuntime returns the engine's name of a gVisor that can run tasks, or "". It is an error if the
// engine has only others.
func gvisorRuntime(engine system.Info) (name string, err error) {
	for _, name := range append([]string{engine.DefaultRuntime}, slices.Sorted(maps.Keys(engine.Runtimes))...) {
		if suitsTasks(engine, name) {
			return name, nil
		}
		if isGVisor(engine, name) {
			err = fmt.Errorf("the engine's runtime %s lacks flags that tasks need: run `%s`", name, installGVisor)
		}
	}
	return "", err
}

// ociRuntime returns the engine's name of gVisor if a container has to run in it, or "". The operator who
// made gVisor the engine's default wants its protection for every task.
func ociRuntime(engine system.Info, asked task.Isolation) (string, error) {
	if asked != task.IsolationGVisor && !isGVisor(engine, engine.DefaultRuntime) {
		return "", nil
	}
	name, err := gvisorRuntime(engine)
	if name == "" && err == nil {
		err = errors.New("this node's engine has no gVisor")
	}
	return name, err
}

// probeGVisor records in e whether gVisor works, which depends on the kernel. gVisor counts as working until a trial
// has failed. probeGVisor waits for the trial until ctx ends. It returns an error if all tasks need gVisor and it fails.
func (r *Runtime) probeGVisor(ctx context.Context, engine system.Info, mayTry bool, e *runtime.Engine) error {
	name, err := gvisorRuntime(engine)
	always := isGVisor(engine, engine.DefaultRuntime)
	if name != "" && mayTry && r.gvisor.needed() {
		r.runProbe(ctx, &r.gvisor, func(ctx context.Context) *probeResult {
			err := r.tryStart(ctx, task.IsolationGVisor)
			return &probeResult{err: err, final: err == nil || isEngineFault(err) && !always}
		})
	}
	if found := r.gvisor.last.Load(); name != "" && found != nil && found.err != nil {
		err = fmt.Errorf("no container starts in gVisor: %s", remedyFor(found.err))
	}
	switch {
	case err == nil:
		e.GVisor = name != ""
	case always:
		r.forget() // the engine may get other settings at any time
		return fmt.Errorf(`gVisor is the engine's default runtime, but %w; or set "default-runtime": "runc" in /etc/docker/daemon.json`, err)
	default:
		e.GVisorWhy = runtime.Reason(err.Error()) + "; once that is fixed, restart the agent"
	}
	return nil
}

// useGVisor changes the settings of a container so that it runs in the runtime with that name.
func (r *Runtime) useGVisor(ctx context.Context, name string, dir hostDir, c *container.Config, h *container.HostConfig) error {
	c.Env[slices.Index(c.Env, initwire.GVisorEnv)] += "=1"
	h.Runtime = name
	*h.PidsLimit += gvisorPids
	if c.NetworkDisabled {
		c.NetworkDisabled = false // runsc does not bring the loopback interface up; the network "none" does
		return nil
	}
	// The engine's name server listens on the loopback interface of the container's network namespace.
	// gVisor has a loopback interface of its own, so programs ask the servers behind it themselves.
	pid, err := enginePID(ctx, r.client)
	if err != nil {
		return fmt.Errorf("find the engine's name servers: %w", err)
	}
	var text []byte
	for _, server := range nameServers(pid) {
		if !server.IsLoopback() {
			text = fmt.Appendf(text, "nameserver %s\n", server)
		}
	}
	if text == nil {
		return nil // the engine's is the only chance, and works with --network=host
	}
	machine, _ := os.ReadFile(resolvConf) // it need not exist
	for line := range strings.Lines(string(machine)) {
		if strings.HasPrefix(line, "search") {
			text = append(text, line...)
		}
	}
	file := filepath.Join(dir.path, filepath.Base(resolvConf))
	h.Mounts = append(h.Mounts, readOnly(file, resolvConf))
	return writeAtomic(file, text, 0o644)
}
