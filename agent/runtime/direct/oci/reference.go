package oci

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/mountinfo"
	"ecs/agent/runtime/overlaymount"
)

const configFile = "config.json"

// specVersion is the OCI version that this package writes into a container's configuration, in place of the version 1.x
// that Docker wrote. crun 1.8.1 and 1.14.1 refuse every version but 1.0, whatever the configuration contains. Later
// releases of crun ignore the version (containers/crun, pull request 1417).
const specVersion = "1.0.2"

// The engine writes these files for each container that has a network.
const (
	Hosts      = "/etc/hosts"
	ResolvConf = "/etc/resolv.conf"
	hostname   = "/etc/hostname"
)

// networkHook is the OCI hook that Docker 20.10 to 27 uses to set up a container's network (moby, daemon/oci_linux.go).
// Containers that are started without Docker do not need the hook, because the agent sets up their network.
const networkHook = "libnetwork-setkey"

// Reference holds the OCI configuration and the layers of a reference container. A reference container is an idle
// Docker container whose configuration the agent copies to start other containers without Docker. A Reference is safe
// for concurrent use.
type Reference struct {
	// Files maps the paths of network files, such as /etc/hosts and /etc/resolv.conf, to their content. It is empty if
	// the reference container has no network. Every new container gets its own writable copy of these files. The caller
	// may change the map until the first container is created.
	Files map[string]string
	// Image holds the layers and volumes of the reference container's own image. A new container can copy the
	// configuration and still run a different image.
	Image Image

	config *config
	// compiled is config plus the seccomp filter that crun has compiled. It is nil until cacheFilter sets it.
	compiled   atomic.Pointer[config]
	filterOnce sync.Once
	root       unix.Stat_t // root has the owner and the mode of the container's root directory.
}

// object is a JSON object. The OCI configuration is kept in such objects, because structs would drop unknown fields. An
// unknown field might hold a security restriction that a newer engine has added.
type object map[string]json.RawMessage

// with returns a copy of o in which the named field has the given value.
func (o object) with(name string, value any) object {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err) // This can't happen: callers pass only strings, numbers, and values that were read from JSON.
	}
	changed := object{}
	maps.Copy(changed, o)
	changed[name] = text
	return changed
}

// text returns the named field if it is a string, and otherwise "".
func (o object) text(name string) (s string) {
	_ = json.Unmarshal(o[name], &s)
	return s
}

// options returns the options of a mount.
func (o object) options() (all []string) {
	_ = json.Unmarshal(o["options"], &all) // A mount need not have options.
	return all
}

// config is an OCI configuration. The parts that differ between containers have their own fields, so that copyFor can
// replace them.
type config struct {
	all, process, linux, root object
	mounts                    []object
	env                       []string
	rlimits                   []rlimit
	// files lists the container's network files, such as /etc/hosts. It maps each file's path in the container to the
	// path on the host where the engine has written the file.
	files map[string]string
	// parent is the cgroup-parent that the operator has set for the engine, or "".
	parent string
}

// ReadReference reads the configuration and the layers of a running Docker container, so that other containers can copy
// them. It returns an Unsupported error if the copies would be less isolated than the original.
//
// pid is the container's first process, and limits holds the limits that it was created with. driverDir is the
// directory of Docker's storage driver.
func ReadReference(pid int, driverDir string, limits Limits) (*Reference, error) {
	// The parent of the process is containerd's shim, whose working directory contains the configuration.
	shim := statusNumber(pid, "PPid")
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cwd/%s", shim, configFile))
	if err != nil {
		return nil, fmt.Errorf("read the engine's configuration of a container: %w", err)
	}
	if statusNumber(os.Getpid(), "Seccomp_filters") > statusNumber(shim, "Seccomp_filters") {
		return nil, Unsupported("containers would inherit the agent's system call filters: " +
			"remove the settings that make them from its unit (`systemctl cat ecs-agent`)")
	}
	ref := &Reference{Files: map[string]string{}}
	config, err := parseConfig(text)
	if err != nil {
		return nil, err
	}
	if err := config.checkLimits(limits); err != nil {
		return nil, err
	}
	ref.config = config
	for name, source := range config.files {
		text, err := os.ReadFile(source)
		if err != nil {
			return nil, fmt.Errorf("read %s of a container: %w", name, err)
		}
		ref.Files[name] = string(text)
	}

	mounts, errMounts := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", pid))
	errRoot := unix.Stat(fmt.Sprintf("/proc/%d/root", pid), &ref.root)
	errLimits := config.inheritLimits(pid)
	if err := errors.Join(errMounts, errRoot, errLimits); err != nil {
		return nil, fmt.Errorf("look at process %d of a container: %w", pid, err)
	}
	for _, m := range mountinfo.Parse(string(mounts)) {
		top, _, _ := strings.Cut(m.Point[1:], "/")
		mayBeVolume := m.Writable && !isKernelDir(top)
		if m.Point == "/" {
			ref.Image.Layers = overlaymount.LayersOf(m, driverDir)
		} else if mayBeVolume && isDir(fmt.Sprintf("/proc/%d/root%s", pid, m.Point)) {
			ref.Image.Volumes = append(ref.Image.Volumes, m.Point)
		}
	}
	if len(ref.Image.Layers.Lower) == 0 {
		return nil, Unsupported("the engine's image store does not use overlay mounts")
	}
	return ref, nil
}

// isKernelDir reports whether name is a top-level directory at which a container mounts one of the kernel's virtual
// file systems.
func isKernelDir(name string) bool {
	return name == "dev" || name == "proc" || name == "sys"
}

func isDir(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// statusNumber returns the value of a numeric field of /proc/PID/status, or 0 if it can't be read.
func statusNumber(pid int, name string) int {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(text), "\n"+name+":")
	line, _, _ := strings.Cut(rest, "\n")
	n, _ := strconv.Atoi(strings.TrimSpace(line))
	return n
}

// parseConfig parses the engine's OCI configuration of a container. It leaves out the mounts of the container's
// volumes, because the containers that reuse this configuration must not share those volumes.
func parseConfig(text []byte) (*config, error) {
	c := config{files: map[string]string{}}
	var parts struct {
		Process, Linux, Root object
		Mounts               []object
	}
	var known knownParts
	err := errors.Join(json.Unmarshal(text, &c.all), json.Unmarshal(text, &parts), json.Unmarshal(text, &known))
	if err != nil {
		return nil, fmt.Errorf("read the engine's configuration of a container: %w", err)
	}
	c.process = parts.Process
	c.linux = parts.Linux
	c.root = parts.Root
	c.env = known.Process.Env
	c.rlimits = known.Process.Rlimits
	for _, m := range parts.Mounts {
		if err := c.addMount(m); err != nil {
			return nil, err
		}
	}

	// If the operator has set a cgroup-parent for Docker, that cgroup's limits must also apply to the containers that
	// the agent starts without Docker.
	group := c.linux.text("cgroupsPath")
	switch {
	case group == "", strings.HasPrefix(group, "system.slice:"), path.Dir(group) == "/docker":
	case path.IsAbs(group) && path.Dir(group) != "/":
		c.parent = path.Dir(group)
	default:
		return nil, Unsupported("the engine has a cgroup-parent that is a slice of systemd or a relative path")
	}
	if strings.HasPrefix(c.all.text("ociVersion"), "1.") {
		c.all = c.all.with("ociVersion", specVersion)
	}
	// Drop all hooks. The only expected hook is Docker's network setup, and the agent sets up the network itself for
	// the containers that it starts from this configuration. If the configuration had any other hook, the check on the
	// next line rejects it as unsupported.
	delete(c.all, "hooks")
	return &c, known.check()
}

// addMount adds a mount from Docker's OCI configuration to c. It skips volumes, because the containers that reuse the
// configuration must not share them. For a volume in /dev, /proc or /sys, it returns an Unsupported error.
func (c *config) addMount(m object) error {
	source := m.text("source")
	destination := m.text("destination")
	options := m.options()
	has := func(option string) bool { return slices.Contains(options, option) }

	isBind := m.text("type") == "bind" || has("bind") || has("rbind")
	isReadOnly := has("ro") || has("rro")
	isNetworkFile := slices.Contains([]string{Hosts, ResolvConf, hostname}, destination) &&
		path.Base(source) == path.Base(destination)
	top := strings.Split(path.Clean("/"+destination), "/")[1]

	switch {
	case !isBind || isReadOnly:
		// crun before 1.14.4 fails if the mount of a file has the option "rro" (recursively read-only). Nothing can
		// be mounted below a file, so "ro" means the same.
		i := slices.Index(options, "rro")
		if i >= 0 && isFile(source) {
			options[i] = "ro"
			m = m.with("options", options)
		}
		c.mounts = append(c.mounts, m)
	case isNetworkFile:
		c.mounts = append(c.mounts, m)
		c.files[destination] = source
	case isKernelDir(top):
		return Unsupported("the image has a volume at " + destination)
	}
	return nil
}

// knownParts holds the fields of an OCI configuration that this package has to interpret.
type knownParts struct {
	Hooks   map[string][]struct{ Args []string }
	Process struct {
		Env          []string
		Rlimits      []rlimit
		SelinuxLabel string
	}
	Linux struct{ Namespaces []struct{ Type, Path string } }
}

// check returns an Unsupported error if the configuration has parts that can't be reused for other containers.
func (k *knownParts) check() error {
	for _, hooks := range k.Hooks {
		for _, hook := range hooks {
			if len(hook.Args) == 0 || hook.Args[0] != networkHook {
				return Unsupported("the engine runs hooks for its containers")
			}
		}
	}
	for _, n := range k.Linux.Namespaces {
		if n.Type == "user" {
			return Unsupported("the engine has userns-remap")
		}
		if n.Path != "" {
			return Unsupported("the engine makes the " + n.Type + " namespace of its containers itself")
		}
	}
	if k.Process.SelinuxLabel != "" {
		return Unsupported("the engine gives each container an SELinux label of its own")
	}
	return nil
}

// copyFor returns the OCI configuration for a new container, as JSON. The result is a copy of c with the new
// container's paths, its cgroup, and the settings for its init process.
func (c *config) copyFor(to *Container, in Init) ([]byte, error) {
	mounts := slices.Clone(c.mounts)
	for i, m := range mounts {
		at := m.text("destination")
		if at == initwire.Dir {
			mounts[i] = m.with("source", in.Dir)
		} else if c.files[at] != "" {
			mounts[i] = m.with("source", to.path(path.Base(at)))
		}
	}
	env := slices.Clone(c.env)
	for i, e := range env {
		if strings.HasPrefix(e, initwire.NonceEnv+"=") {
			env[i] = initwire.NonceEnv + "=" + in.Nonce
		}
	}
	root := c.root.with("path", filepath.Join(to.dir, rootDir))
	linux := c.linux.with("cgroupsPath", to.cgroupPath())
	process := c.process.with("args", []string{initwire.Path}).with("env", env).with("rlimits", c.rlimits)
	return json.Marshal(c.all.with("mounts", mounts).with("root", root).with("linux", linux).with("process", process))
}

// filterAnnotation is the annotation that passes a compiled seccomp filter to crun (crun(1), "Extensions to OCI").
const filterAnnotation = "run.oci.seccomp_bpf_data"

// cacheFilter stores the seccomp filter that crun has compiled while starting c, so that later containers can reuse it.
// Compiling the filter takes a fifth of the processor time of a short task. cacheFilter must be called in the mount
// namespace in which c was started.
func (ref *Reference) cacheFilter(c *Container) {
	ref.filterOnce.Do(func() {
		filter, err := os.ReadFile(filepath.Join(c.state(), c.ID(), "seccomp.bpf"))
		if err != nil || len(filter) == 0 {
			return
		}
		var profile object
		if err := json.Unmarshal(ref.config.linux["seccomp"], &profile); err != nil {
			return
		}
		next := *ref.config
		// The compiled filter makes the seccomp rules unnecessary, and dropping them halves the text that crun has to
		// parse. To be safe, they are dropped only if the profile denies system calls by default. A crun that ignored
		// the compiled filter would then deny every system call, instead of allowing them all.
		if profile.text("defaultAction") == "SCMP_ACT_ERRNO" {
			delete(profile, "syscalls")
			next.linux = next.linux.with("seccomp", profile)
		}
		var annotations object
		_ = json.Unmarshal(next.all["annotations"], &annotations) // A configuration need not have annotations.
		// The filter is a []byte, so JSON encodes it in base64, as crun expects.
		next.all = next.all.with("annotations", annotations.with(filterAnnotation, filter))
		ref.compiled.Store(&next)
	})
}
