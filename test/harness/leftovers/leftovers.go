// Package leftovers finds what directly started containers have left on a machine: directories, processes,
// mounts, cgroups, network namespaces, links and addresses. It changes nothing.
//
// Other clusters may run meanwhile. An empty cgroup and a link without a bridge do not tell whose they are, so
// they count only if they are new and stay.
package leftovers

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/client"

	"ecs/agent/runtime/docker"
	"ecs/internal/cgroup"
	"ecs/internal/wait"
)

// InsideDirect is a shell command that succeeds only in a container that was started without the engine.
const InsideDirect = "grep -q " + homePrefix + " /proc/self/mountinfo"

// homePrefix begins the name of the directory of an agent's containers. It appears in the options of their mounts.
const homePrefix = "ecs-direct@"

// containerID is a pattern for the names of a container's directories, record and cgroups.
const containerID = "*.*.[0-9]*"

const lookAgain = 200 * time.Millisecond

// Machine is the part of a cluster that uses one engine.
type Machine struct {
	Cluster      string
	Namespace    string // the file of the agents' network namespace; empty: that of this process
	CgroupParent string // of the containers, such as "ecs"
	DataDirs     string // a pattern for the data directories of the agents

	engineDir string
	bridges   []string
	before    []string
}

// Begin must be called when the agents are ready, and before their first task.
func (m *Machine) Begin(ctx context.Context, engine *client.Client) error {
	info, err := engine.Info(ctx)
	if err != nil {
		return fmt.Errorf("find the engine's directory: %w", err)
	}
	m.engineDir = docker.DataDir(info)
	networks, err := engine.NetworkList(ctx, network.ListOptions{Filters: filters.NewArgs(filters.Arg("label", "ecs.cluster="+m.Cluster))})
	if err != nil {
		return fmt.Errorf("find the cluster's bridge: %w", err)
	}
	for _, n := range networks {
		m.bridges = append(m.bridges, n.Name)
	}
	links, err := m.Links(nil)
	m.before = append(links, m.cgroups()...)
	return err
}

// Find describes everything that belongs to containers other than the warm ones, which are given by their
// directories. agents are the ids of the agents' processes.
func (m *Machine) Find(agents []int, warm []string) ([]string, error) {
	left := slices.DeleteFunc(slices.Concat(m.files(), m.mounts(), m.cgroups()), func(found string) bool {
		return slices.Contains(m.before, found) || slices.ContainsFunc(warm, func(dir string) bool { return strings.Contains(found, filepath.Base(dir)) })
	})
	for _, agent := range agents {
		left = slices.Concat(left, children(agent, warm), Namespaces(agent))
	}
	links, err := m.Links(warm)
	if err != nil {
		return nil, err
	}
	addresses, err := m.addresses()
	return slices.Concat(left, links, addresses), err
}

// Lasting calls find until everything that it found at first has disappeared, or until ctx ends, and returns
// the rest. Call it when the containers of all tasks have been removed. What appears later belongs to a new
// warm container or to another cluster.
func Lasting(ctx context.Context, find func() ([]string, error)) ([]string, error) {
	left, err := find()
	for err == nil && len(left) > 0 && wait.Sleep(ctx, lookAgain) == nil {
		var now []string
		now, err = find()
		left = slices.DeleteFunc(left, func(found string) bool { return !slices.Contains(now, found) })
	}
	return left, err
}

func (m *Machine) files() (found []string) {
	homes := filepath.Join(m.engineDir, homePrefix+m.Cluster+"@*")
	for _, dir := range []string{homes, homes + "/.state", m.DataDirs + "/containers"} {
		for _, path := range glob(dir, containerID) {
			if !strings.HasPrefix(filepath.Base(path), "template-") { // those stay for some minutes
				found = append(found, "file "+path)
			}
		}
	}
	return found
}

// mounts finds the mount namespaces that have the root file system of a container. One exists as long as any
// process of the container does.
func (m *Machine) mounts() (found []string) {
	container := regexp.MustCompile(regexp.QuoteMeta(homePrefix+m.Cluster+"@") + `[^/]+/([^/ ,]+)`)
	seen := map[string]bool{} // mount namespaces
	for _, thread := range glob("/proc/[0-9]*/task/*") {
		namespace, err := os.Readlink(thread + "/ns/mnt")
		if err != nil || seen[namespace] {
			continue
		}
		seen[namespace] = true
		for _, match := range container.FindAllStringSubmatch(read(thread, "mountinfo"), -1) {
			found = append(found, fmt.Sprintf("mount of %s in %s", match[1], namespace))
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

// cgroups finds the cgroups of containers without processes. With cgroup v1 a container has several.
func (m *Machine) cgroups() (found []string) {
	all := append(glob(cgroup.Root, m.CgroupParent, containerID), glob(cgroup.Root, "*", m.CgroupParent, containerID)...)
	used := map[string]bool{}
	for _, path := range all {
		if read(path, "cgroup.procs") != "" {
			used[filepath.Base(path)] = true
		}
	}
	for _, path := range all {
		if !used[filepath.Base(path)] {
			found = append(found, "cgroup "+path)
		}
	}
	return found
}

// children also finds zombies, which have no mounts.
func children(agent int, warm []string) (found []string) {
	for _, thread := range glob(fmt.Sprintf("/proc/%d/task/*", agent)) {
		for child := range strings.FieldsSeq(read(thread, "children")) {
			if !slices.ContainsFunc(warm, func(dir string) bool { return read(dir, "pid") == child }) {
				found = append(found, fmt.Sprintf("process %s, a child of agent %d", child, agent))
			}
		}
	}
	return found
}

// Namespaces finds the network namespaces that an agent keeps alive with a thread, a socket or an open file. If anything
// else keeps that of a container with a network, Links finds it.
func Namespaces(agent int) (found []string) {
	dir := fmt.Sprint("/proc/", agent)
	own, _ := os.Readlink(dir + "/ns/net") // an agent that has ended has no threads or files either
	for _, holder := range append(glob(dir, "task/*/ns/net"), glob(dir, "fd/*")...) {
		if target, _ := os.Readlink(holder); strings.HasPrefix(target, "net:") && target != own {
			found = append(found, fmt.Sprintf("namespace %s in %s", target, holder))
		}
	}
	return append(found, strandedSockets(agent)...)
}

func glob(pattern ...string) []string {
	found, _ := filepath.Glob(filepath.Join(pattern...)) // the patterns are valid
	return found
}

// read returns the trimmed content of a file, or "" if it has disappeared.
func read(path ...string) string {
	text, _ := os.ReadFile(filepath.Join(path...))
	return strings.TrimSpace(string(text))
}
