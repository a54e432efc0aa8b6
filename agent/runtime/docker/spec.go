package docker

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	engineapi "github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/system"
	"github.com/docker/go-units"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/task"
)

// initEnv removes variables that control Go programs, such as PID 1, from an image's
// environment. A name without "=" removes the variable. With one processor from the beginning, Go
// starts fewer threads.
var initEnv = []string{"GODEBUG", "GOGC", "GOMAXPROCS=1", "GOMEMLIMIT", "GORACE", "GOTRACEBACK"}

// containerConfig describes PID 1. Everything about the program itself is in init's
// start request.
//
// Without network, NetworkDisabled is set: the runtime then makes an empty namespace with
// a loopback interface, as for the network "none", but Engine 20.10 to 27 need not start
// a copy of dockerd that registers the namespace. That takes 38 % of the CPU time of a
// short task.
func containerConfig(p container.Plan, labels map[string]string) *engineapi.Config {
	s := p.Shape
	network := initwire.OfflineEnv // a name without a value removes the variable
	if s.Network != task.NetworkEgress {
		network += "=1"
	}
	return &engineapi.Config{
		Image:       s.Image,
		Entrypoint:  []string{initwire.Path},
		Env:         append([]string{initwire.NonceEnv + "=" + p.Nonce, network, initwire.GVisorEnv}, initEnv...),
		WorkingDir:  "/",
		User:        "0:0",
		Hostname:    container.Hostname,
		Healthcheck: &engineapi.HealthConfig{Test: []string{"NONE"}},
		Labels:      labels,

		NetworkDisabled: s.Network != task.NetworkEgress,
	}
}

// hostConfig describes what the container may do and use. Everything is denied or limited
// unless the shape allows it. It depends on nothing else of a task, so that containers of
// one shape are interchangeable: see runtime.Runtime.StartWarm. offline are the files for /etc
// of a container without network.
func hostConfig(p container.Plan, network string, offline []string, engine Facts) *engineapi.HostConfig {
	s, noInit := p.Shape, false
	mounts := []mount.Mount{readOnly(p.Dir.Path, initwire.Dir)}
	if s.Network != task.NetworkEgress {
		for _, file := range offline {
			mounts = append(mounts, readOnly(file, "/etc/"+filepath.Base(file)))
		}
	}
	// These capabilities become the bounding set. It includes Docker's defaults because the
	// kernel refuses to execute a file that has a capability outside of this set. The program
	// still gets only what its task asked for: init drops the others from the remaining sets,
	// and with no_new_privs a file can't add any (cap_bprm_creds_from_file in security/commoncap.c).
	// Without no_new_privs, init drops them from the program's bounding set too.
	caps := slices.Concat(initwire.OwnCaps, task.DockerCaps(), s.Caps())
	slices.Sort(caps)
	privileges := "no-new-privileges"
	if s.AllowSetuid {
		privileges += "=false" // the engine's own default may be true
	}
	return &engineapi.HostConfig{
		NetworkMode:   engineapi.NetworkMode(network),
		LogConfig:     engineapi.LogConfig{Type: "none"},
		RestartPolicy: engineapi.RestartPolicy{Name: engineapi.RestartPolicyDisabled},
		SecurityOpt:   []string{privileges},
		CapDrop:       []string{"ALL"},
		CapAdd:        slices.Compact(caps),
		OomScoreAdj:   engine.score,
		IpcMode:       engineapi.IPCModePrivate,
		Init:          &noInit,
		Mounts:        mounts,
		ShmSize:       ShmSize(s.Resources),
		StorageOpt:    storageOptions(s.Resources, engine),
		Resources:     Limits(s, engine.Info),
	}
}

// chownInit gives PID 1's program to the container's root, because only the owner can read the
// file. If the root of a user namespace can't read a program, the kernel runs it as a process
// outside of that namespace, which can't access its own /proc (would_dump in fs/exec.c).
func chownInit(dir container.Dir, engine system.Info) error {
	// With userns-remap, the engine names its data directory after the user and group that the
	// container's root is mapped to (daemon.setupDaemonRoot).
	user, group, _ := strings.Cut(filepath.Base(engine.DockerRootDir), ".")
	uid, err1 := strconv.Atoi(user)
	gid, err2 := strconv.Atoi(group)
	if err1 != nil || err2 != nil || !slices.Contains(engine.SecurityOptions, "name=userns") {
		uid, gid = 0, 0
	}
	binary := filepath.Join(dir.Path, initwire.Binary)
	var now unix.Stat_t
	if err := unix.Stat(binary, &now); err != nil {
		return fmt.Errorf("find the owner of %s: %w", binary, err)
	}
	if int(now.Uid) == uid && int(now.Gid) == gid || os.Geteuid() != 0 {
		return nil
	}
	return os.Chown(binary, uid, gid)
}

func readOnly(source, target string) mount.Mount {
	return mount.Mount{Type: mount.TypeBind, Source: source, Target: target, ReadOnly: true,
		BindOptions: &mount.BindOptions{Propagation: mount.PropagationRPrivate}}
}

const (
	// initFiles is how many open files PID 1 must be allowed.
	initFiles = 1024
	// The smallest and the largest CPU weight that the kernel accepts. The largest is that of 256 cores.
	minShares, maxShares = 2, 1 << 18
)

// Limits converts a shape's resources for the engine. All are set, because zero means "no
// limit" to the engine.
func Limits(s task.Shape, engine system.Info) engineapi.Resources {
	want := s.Resources
	milliCPU := cmp.Or(want.MilliCPU, task.DefaultMilliCPU)
	ceiling := cmp.Or(want.MilliCPULimit, max(task.DefaultMilliCPULimit, milliCPU))
	if machine := int64(engine.NCPU) * 1000; machine > 0 {
		ceiling = min(ceiling, machine) // the engine refuses more CPUs than the machine has
	}
	memory := memoryLimit(want)
	pids := cmp.Or(want.Pids, task.DefaultPids) + container.InitPids
	return engineapi.Resources{
		CPUShares:  min(max(container.StartMilliCPU(want)*1024/1000, minShares), maxShares),
		NanoCPUs:   ceiling * 1_000_000,
		Memory:     memory,
		MemorySwap: memory, // memory and swap together: no swap
		PidsLimit:  &pids,
		Ulimits:    ulimits(s.Limits()),
	}
}

func memoryLimit(want task.Resources) int64 { return cmp.Or(want.Memory, task.DefaultMemory) }

// ShmSize returns the size of /dev/shm in bytes. The kernel counts what is stored there as the
// container's memory, so a smaller size would only add a second limit, and a program that
// maps a file beyond it ends with SIGBUS instead of a message.
func ShmSize(want task.Resources) int64 { return cmp.Or(want.Shm, memoryLimit(want)) }

// storageOptions has the engine limit what the program writes, if it can. The agent watches
// every program that has a limit, because volumes don't count for the engine.
func storageOptions(want task.Resources, engine Facts) map[string]string {
	if !engine.SetsQuota(want) {
		return nil
	}
	return map[string]string{"size": strconv.FormatInt(want.Disk, 10)}
}

// ReferenceShape returns the shape of the reference container for containers of shape s. It has the default resources, because
// each copy gets its own, and only those ulimits that the engine sets.
func ReferenceShape(s task.Shape) task.Shape {
	set := ulimits(s.Limits())
	var kept []string
	for _, u := range s.Limits() {
		if slices.ContainsFunc(set, func(by *units.Ulimit) bool { return by.Name == u.Name }) {
			kept = append(kept, u.String())
		}
	}
	s.Resources, s.Ulimits = task.Resources{}, strings.Join(kept, ",")
	return s
}

// ulimits returns the limits that the engine sets for the whole container. Init sets those
// of the program, but it can't raise a hard limit above its own. So the engine
// has to set those whose default is low. There are no core dumps unless
// the task asks for them.
func ulimits(asked []task.Ulimit) []*units.Ulimit {
	core := &units.Ulimit{Name: "core"}
	set := []*units.Ulimit{core}
	for _, u := range asked {
		switch u.Name {
		case "core":
			core.Hard = u.Hard
		case "memlock":
			set = append(set, &units.Ulimit{Name: u.Name, Soft: u.Soft, Hard: u.Hard})
		case "nofile":
			set = append(set, &units.Ulimit{Name: u.Name, Soft: max(u.Soft, initFiles), Hard: max(u.Hard, initFiles)})
		}
	}
	return set
}
