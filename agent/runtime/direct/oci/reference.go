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

// specVersion replaces the engine's version 1.x of the OCI specification. crun 1.8.1 and 1.14.1 refuse all but 1.0
// whatever the configuration contains, and later releases no longer look at it (containers/crun, pull request 1417).
const specVersion = "1.0.2"

// The files that the engine writes for each container with a network.
const (
	Hosts      = "/etc/hosts"
	ResolvConf = "/etc/resolv.conf"
	hostname   = "/etc/hostname"
)

// networkHook is the program with which Engine 20.10 to 27 gives a container its network (moby, daemon/oci_linux.go).
// Copies get theirs from the agent.
const networkHook = "libnetwork-setkey"

// Reference is the configuration and the layers that containers copy from one that the engine runs.
// It is safe for concurrent use.
type Reference struct {
	// Files has the content of Hosts, ResolvConf and the like if the reference container has a network. Every container gets
	// copies that it may change. The map may be changed before the first container is made.
	Files map[string]string
	// Image is the reference container's own.
	Image Image

	config     *config
	compiled   atomic.Pointer[config] // for crun, see keepFilter; nil: there is none
	filterOnce sync.Once
	root       unix.Stat_t // of the root directory
}

// object is a JSON object. The OCI configuration is kept in these and not in structs, which would drop the
// restrictions that a later engine adds.
type object map[string]json.RawMessage

// with returns a copy in which a member has another value.
func (o object) with(name string, value any) object {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err) // values are texts, numbers and what was read as JSON
	}
	changed := object{}
	maps.Copy(changed, o)
	changed[name] = text
	return changed
}

// text returns a member that is a string, or "".
func (o object) text(name string) (s string) {
	_ = json.Unmarshal(o[name], &s)
	return s
}

// options returns the options of a mount.
func (o object) options() (all []string) {
	_ = json.Unmarshal(o["options"], &all) // there need not be any
	return all
}

// config is an OCI configuration, with the parts that differ between containers taken out of it.
type config struct {
	all, process, linux, root object
	mounts                    []object
	env                       []string
	rlimits                   []rlimit
	files                     map[string]string // the engine's paths of Reference.Files
	parent                    string            // the cgroup-parent that the operator has chosen, or ""
}

// Learn reads the reference container from the first process of a running container, which was made with the limits own.
// driverDir is the directory of the engine's storage driver. The error is an Unsupported if copies would not be as
// isolated as the original.
func Learn(pid int, driverDir string, own Limits) (*Reference, error) {
	// containerd's shim is the parent, and works in the directory of the configuration.
	shim := statusNumber(pid, "PPid")
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cwd/%s", shim, configFile))
	if err != nil {
		return nil, fmt.Errorf("read the engine's configuration of a container: %w", err)
	}
	if statusNumber(os.Getpid(), "Seccomp_filters") > statusNumber(shim, "Seccomp_filters") {
		return nil, Unsupported("containers would inherit the agent's system call filters: remove the settings that make them from its unit (`systemctl cat ecs-agent`)")
	}
	t := &Reference{Files: map[string]string{}}
	config, err := parseConfig(text)
	if err == nil {
		err = config.checkLimits(own)
	}
	if err != nil {
		return nil, err
	}
	t.config = config
	for name, source := range config.files {
		text, err := os.ReadFile(source)
		if err != nil {
			return nil, fmt.Errorf("read %s of a container: %w", name, err)
		}
		t.Files[name] = string(text)
	}
	mounts, err := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", pid))
	if err = errors.Join(err, unix.Stat(fmt.Sprintf("/proc/%d/root", pid), &t.root), config.inheritLimits(pid)); err != nil {
		return nil, fmt.Errorf("look at process %d of a container: %w", pid, err)
	}
	for _, m := range mountinfo.Parse(string(mounts)) {
		if top, _, _ := strings.Cut(m.Point[1:], "/"); m.Point == "/" {
			t.Image.Layers = overlaymount.LayersOf(m, driverDir)
		} else if m.Writable && top != "proc" && top != "dev" && top != "sys" && isDir(fmt.Sprintf("/proc/%d/root%s", pid, m.Point)) {
			t.Image.Volumes = append(t.Image.Volumes, m.Point)
		}
	}
	if len(t.Image.Layers.Lower) == 0 {
		return nil, Unsupported("the engine's image store does not use overlay mounts")
	}
	return t, nil
}

func isDir(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// statusNumber returns a number of /proc/PID/status, or 0.
func statusNumber(pid int, name string) int {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(text), "\n"+name+":")
	line, _, _ := strings.Cut(rest, "\n")
	n, _ := strconv.Atoi(strings.TrimSpace(line))
	return n
}

// parseConfig leaves out the container's volumes, which its copies must not share.
func parseConfig(text []byte) (*config, error) {
	c := config{files: map[string]string{}}
	var parts struct {
		Process, Linux, Root object
		Mounts               []object
	}
	var known knownParts
	if err := errors.Join(json.Unmarshal(text, &c.all), json.Unmarshal(text, &parts), json.Unmarshal(text, &known)); err != nil {
		return nil, fmt.Errorf("read the engine's configuration of a container: %w", err)
	}
	c.process, c.linux, c.root, c.env, c.rlimits = parts.Process, parts.Linux, parts.Root, known.Process.Env, known.Process.Rlimits
	for _, m := range parts.Mounts {
		options := m.options()
		has := func(option string) bool { return slices.Contains(options, option) }
		switch bind := m.text("type") == "bind" || has("bind") || has("rbind"); {
		case !bind || has("ro") || has("rro"):
			// crun before 1.14.4 fails at "rro" for a file. Nothing can be mounted below one, so "ro" means the same.
			if i := slices.Index(options, "rro"); i >= 0 && isFile(m.text("source")) {
				options[i] = "ro"
				m = m.with("options", options)
			}
			c.mounts = append(c.mounts, m)
		case slices.Contains([]string{Hosts, ResolvConf, hostname}, m.text("destination")) && path.Base(m.text("source")) == path.Base(m.text("destination")):
			c.mounts, c.files[m.text("destination")] = append(c.mounts, m), m.text("source")
		case slices.Contains([]string{"dev", "proc", "sys"}, strings.Split(path.Clean("/"+m.text("destination")), "/")[1]):
			return nil, Unsupported("the image has a volume at " + m.text("destination"))
		}
	}
	// The limits of an operator's cgroup-parent have to hold for the copies too.
	switch group := c.linux.text("cgroupsPath"); {
	case group == "", strings.HasPrefix(group, "system.slice:"), path.Dir(group) == "/docker":
	case path.IsAbs(group) && path.Dir(group) != "/":
		c.parent = path.Dir(group)
	default:
		return nil, Unsupported("the engine has a cgroup-parent that is a slice of systemd or a relative path")
	}
	if strings.HasPrefix(c.all.text("ociVersion"), "1.") {
		c.all = c.all.with("ociVersion", specVersion)
	}
	delete(c.all, "hooks") // check allows none that copies need
	return &c, known.check()
}

// knownParts are the members of a configuration whose meaning matters here.
type knownParts struct {
	Hooks   map[string][]struct{ Args []string }
	Process struct {
		Env          []string
		Rlimits      []rlimit
		SelinuxLabel string
	}
	Linux struct{ Namespaces []struct{ Type, Path string } }
}

// check refuses a configuration with parts that copies of the container could not share.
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

// copyFor returns the configuration of a container.
func (c *config) copyFor(to *Container, in Init) ([]byte, error) {
	mounts, env := slices.Clone(c.mounts), slices.Clone(c.env)
	for i, m := range mounts {
		if at := m.text("destination"); at == initwire.Dir {
			mounts[i] = m.with("source", in.Dir)
		} else if c.files[at] != "" {
			mounts[i] = m.with("source", to.path(path.Base(at)))
		}
	}
	for i, e := range env {
		if strings.HasPrefix(e, initwire.NonceEnv+"=") {
			env[i] = initwire.NonceEnv + "=" + in.Nonce
		}
	}
	return json.Marshal(c.all.with("mounts", mounts).
		with("root", c.root.with("path", filepath.Join(to.dir, rootDir))).
		with("linux", c.linux.with("cgroupsPath", to.cgroupPath())).
		with("process", c.process.with("args", []string{initwire.Path}).with("env", env).with("rlimits", c.rlimits)))
}

// filterAnnotation gives crun a compiled seccomp filter (crun(1), "Extensions to OCI").
const filterAnnotation = "run.oci.seccomp_bpf_data"

// keepFilter lets later containers use the filter that crun has compiled for this one, which has started. That
// is a fifth of the processor time of a short task. It must be called in the mount namespace of that start.
func (t *Reference) keepFilter(c *Container) {
	t.filterOnce.Do(func() {
		filter, err := os.ReadFile(filepath.Join(c.state(), c.ID(), "seccomp.bpf"))
		var profile, annotations object
		if err != nil || len(filter) == 0 || json.Unmarshal(t.config.linux["seccomp"], &profile) != nil {
			return
		}
		next := *t.config
		// The rules are half of the text that crun parses. Without them, a profile that denies by default would deny
		// everything if crun ever ignored the filter.
		if profile.text("defaultAction") == "SCMP_ACT_ERRNO" {
			delete(profile, "syscalls")
			next.linux = next.linux.with("seccomp", profile)
		}
		_ = json.Unmarshal(next.all["annotations"], &annotations)                           // there need not be any
		next.all = next.all.with("annotations", annotations.with(filterAnnotation, filter)) // JSON has bytes in base64
		t.compiled.Store(&next)
	})
}
