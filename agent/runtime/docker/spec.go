package docker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/system"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/task"
)

const (
	hostname = "task"
	// oomScore makes the kernel kill tasks before the host's own processes.
	oomScore = 500
	// initScore protects PID 1 as long as there is any other process to kill.
	initScore = -999
	// maxPath is the limit of a path's length (PATH_MAX, including the final zero byte).
	maxPath = 4096
	// umask is the programs' initial umask.
	umask = 0o022
	// The size of a terminal until the caller sets another one.
	defaultRows, defaultCols = 24, 80
)

// refuse rejects orders that the engine would accept and then report as a failure of the
// program: if the kernel refuses an argument, the engine reports exit code 1.
func refuse(o runtime.StartRequest) *runtime.Failure {
	if len(o.Spec.Entrypoint) > 0 && len(o.Spec.Entrypoint[0]) >= maxPath {
		return startFailed(fmt.Sprintf("the command's path has %d bytes; it must have fewer than %d", len(o.Spec.Entrypoint[0]), maxPath), nil)
	}
	total := 0
	for _, s := range slices.Concat(o.Spec.Entrypoint, o.Spec.Command, o.Spec.Env, o.SecretEnv) {
		if len(s) > task.MaxArgBytes {
			return startFailed(fmt.Sprintf("an argument or variable has %d bytes; at most %d are possible", len(s), task.MaxArgBytes), nil)
		}
		if strings.ContainsRune(s, 0) {
			return startFailed("an argument or variable contains a zero byte", nil)
		}
		total += len(s) + 1
	}
	if total > task.MaxArgsBytes {
		return startFailed(fmt.Sprintf("arguments and variables have %d bytes together; at most %d are possible", total, task.MaxArgsBytes), nil)
	}
	return nil
}

// programCaps returns the capabilities that the program keeps.
func programCaps(s task.Shape) []string {
	if s.DefaultCaps {
		return slices.Concat(task.DockerCaps(), s.Caps())
	}
	return s.Caps()
}

// initOrder returns the order for init, without the lease.
func (r *Runtime) initOrder(ctx context.Context, o runtime.StartRequest) (*initwire.StartRequest, error) {
	image, err := r.imageConfig(ctx, o.Image.ID)
	if err != nil {
		return nil, err
	}
	in, f := image.merge(o.Spec, o.SecretEnv)
	if f != nil {
		return nil, f
	}
	caps, err := initwire.CapSet(programCaps(o.Spec.Shape()))
	if err != nil {
		return nil, startFailed(err.Error(), nil)
	}
	if isTini(in.argv[0]) {
		in.env = append(in.env, tiniVariable)
	}
	request := &initwire.StartRequest{Argv: in.argv, Env: in.env, Workdir: in.workdir, User: in.user, RunLimit: o.Spec.Timeouts.Run,
		StopSignal: int(stopSignal(o.Spec, image.stopSignal)), Grace: o.Spec.Timeouts.AfterStop(0),
		OOMScoreAdj: oomScore, Caps: caps, Umask: umask, Input: o.Spec.Stdin, Rlimits: rlimits(o.Spec.Ulimits),
		Unpack: o.Tar != ""}
	switch {
	case o.Spec.OpenStdin:
		request.Stdin = initwire.StdinStream
	case len(o.Spec.Stdin) > 0:
		request.Stdin = initwire.StdinInline
	}
	if o.Spec.TTY {
		request.TTY = &initwire.Size{Rows: cmp.Or(o.Spec.TTYSize.Rows, defaultRows), Cols: cmp.Or(o.Spec.TTYSize.Cols, defaultCols)}
	}
	for _, f := range o.Spec.Files {
		request.Files = append(request.Files, initwire.File{Path: f.Path, Mode: f.Mode, Content: f.Content})
	}
	if n := len(initwire.AppendStartRequest(nil, *request)); n > initwire.MaxPayload {
		return nil, startFailed(fmt.Sprintf("arguments, variables, input and files have %d bytes together; at most %d are possible", n, initwire.MaxPayload), nil)
	}
	return request, nil
}

// tiniVariable makes tini, an init that many images have as their entry point, collect
// orphaned processes without being PID 1. Otherwise it warns on stderr that it can't.
const tiniVariable = "TINI_SUBREAPER=1"

// isTini reports whether a program is tini, by the names that it has in distributions, in
// its own releases and in Docker.
func isTini(program string) bool {
	return slices.Contains([]string{"tini", "tini-static", "docker-init"}, filepath.Base(program))
}

// initEnv removes variables that control Go programs, such as PID 1, from an image's
// environment. A name without "=" removes the variable.
var initEnv = []string{"GODEBUG", "GOGC", "GOMAXPROCS", "GOMEMLIMIT", "GORACE", "GOTRACEBACK"}

// containerConfig describes PID 1. Everything about the program itself is in init's
// order.
//
// Without network, NetworkDisabled is set: the runtime then makes an empty namespace with
// a loopback interface, as for the network "none", but Engine 20.10 to 27 need not start
// a copy of dockerd that registers the namespace. That took 38 % of the CPU time of a
// short task.
func (r *Runtime) containerConfig(t task.AttemptID, s task.Shape, nonce string) *container.Config {
	network := initwire.OfflineEnv // without a value: removed
	if s.Network != task.NetworkEgress {
		network += "=1"
	}
	return &container.Config{
		Image:       s.Image,
		Entrypoint:  []string{initwire.Path},
		Env:         append([]string{initwire.NonceEnv + "=" + nonce, network, initwire.GVisorEnv}, initEnv...),
		WorkingDir:  "/",
		User:        "0:0",
		Hostname:    hostname,
		Healthcheck: &container.HealthConfig{Test: []string{"NONE"}},
		Labels:      r.labels(t),

		NetworkDisabled: s.Network != task.NetworkEgress,
	}
}

// hostConfig describes what the container may do and use. Everything is denied or limited
// unless the shape allows it. It depends on nothing else of a task, so that containers of
// one shape are interchangeable: see StartWarm.
func hostConfig(s task.Shape, network string, h mounted, engine facts) *container.HostConfig {
	noInit := false
	mounts := []mount.Mount{readOnly(h.home, initwire.Dir)}
	if s.Network != task.NetworkEgress {
		for _, name := range slices.Sorted(maps.Keys(offlineFiles)) {
			mounts = append(mounts, readOnly(filepath.Join(h.offline, name), "/etc/"+name))
		}
	}
	// These become the bounding set. Init drops those that the program may not have from the
	// other sets. The kernel refuses to execute a file with capabilities that the bounding set
	// lacks, but gives them to no process with no_new_privs (cap_bprm_creds_from_file in its
	// security/commoncap.c), so such programs start, and have what the task asked for.
	caps := slices.Concat(initwire.OwnCaps, task.DockerCaps(), s.Caps())
	slices.Sort(caps)
	return &container.HostConfig{
		NetworkMode:   container.NetworkMode(network),
		LogConfig:     container.LogConfig{Type: "none"},
		RestartPolicy: container.RestartPolicy{Name: container.RestartPolicyDisabled},
		SecurityOpt:   []string{"no-new-privileges"},
		CapDrop:       []string{"ALL"},
		CapAdd:        slices.Compact(caps),
		OomScoreAdj:   engine.score,
		IpcMode:       container.IPCModePrivate,
		Init:          &noInit,
		Mounts:        mounts,
		ShmSize:       shmSize(s.Resources),
		StorageOpt:    storageOptions(s.Resources, engine.limitsDisk),
		Resources:     limits(s, engine.Info),
	}
}

// rootOf returns the host's user and group that containers' root is mapped to. With
// userns-remap the engine names its data directory after them (daemon.setupDaemonRoot).
func rootOf(engine system.Info) owner {
	user, group, _ := strings.Cut(filepath.Base(engine.DockerRootDir), ".")
	uid, err1 := strconv.Atoi(user)
	gid, err2 := strconv.Atoi(group)
	if err1 != nil || err2 != nil || !slices.Contains(engine.SecurityOptions, "name=userns") {
		return owner{}
	}
	return owner{uid, gid}
}

// mounted lists the directories that are mounted in a container.
type mounted struct {
	home    string // the container's directory
	offline string // the directory with the /etc files of containers without network
}

func readOnly(source, target string) mount.Mount {
	return mount.Mount{Type: mount.TypeBind, Source: source, Target: target, ReadOnly: true,
		BindOptions: &mount.BindOptions{Propagation: mount.PropagationRPrivate}}
}
