// Package devcluster runs a complete cluster of real processes on this machine, for
// trying out ECS, and for demos, benchmarks and tests.
//
// Everything that belongs to a cluster is in one directory: its keys, and the settings,
// data, log and pid of each node. The processes outlive the program that started them.
// They are found by their command lines, which contain the directory, so that a reused
// pid is never mistaken for one of them.
package devcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/docker"
	"ecs/proto/api"
)

// Options describe the cluster to start. Zero fields have the given defaults.
type Options struct {
	Dir      string   // default .ecs-dev
	Controls int      // default 3; 1, 3 or 5
	Agents   int      // default 3; NoAgents for none
	Zones    []string // default a, b, c; assigned to the nodes in turn
	HTTPPort int      // default 8448; the control nodes use this port and the next ones
	// AgentCPUs and AgentMemory are the resources of each agent for tasks. By default the
	// machine is divided among the agents: at least one CPU each, and three quarters of
	// the memory in total.
	AgentCPUs   api.CPU
	AgentMemory api.Size
	// WarmCount is the maximum number of warm containers of each agent. Default: none.
	WarmCount int
	// Runtime is the setting of that name of the agents: docker (the default), direct or auto.
	Runtime string
	// DefaultRegistry and InsecureRegistries are passed to the agents.
	DefaultRegistry    string
	InsecureRegistries []string
	// DockerHost is the engine that all agents use; default $DOCKER_HOST, else the local
	// one.
	DockerHost string
	// Binaries is the directory with ecs-control, ecs-agent, ecs-init and ecs-fence;
	// default: that of the running executable.
	Binaries string
	// Limits enables the rate limits of a deployment. They are disabled by default,
	// because the cluster has only one user.
	Limits bool
	// Debug makes the control nodes serve Go's profiles; see Node.Debug.
	Debug bool
	// Within is how long it may take until the cluster is ready; default 60s.
	Within time.Duration
	// Progress, if not nil, receives progress messages.
	Progress io.Writer
}

// NoAgents, as the number of agents, starts only control nodes.
const NoAgents = -1

// DefaultDir is the default directory of a cluster.
const DefaultDir = ".ecs-dev"

// maxWarm is the maximum that agents accept, and warmMemory the memory for each warm
// container.
const (
	maxWarm    = 256
	warmMemory = api.Size(12 << 20)
)

// minAgentMemory is the least memory with which a task with default settings can run.
const minAgentMemory = api.Size(256 << 20)

func (o Options) withDefaults() (Options, error) {
	setDefault(&o.Dir, DefaultDir)
	setDefault(&o.Controls, 3)
	setDefault(&o.Agents, 3)
	if o.Agents == NoAgents {
		o.Agents = 0
	}
	setDefault(&o.HTTPPort, 8448)
	setDefault(&o.Within, 60*time.Second)
	setDefault(&o.DockerHost, os.Getenv("DOCKER_HOST"))
	if len(o.Zones) == 0 {
		o.Zones = []string{"a", "b", "c"}
	}
	if o.Progress == nil {
		o.Progress = io.Discard
	}
	if o.Binaries == "" {
		self, err := os.Executable()
		if err != nil {
			return o, fmt.Errorf("find the daemons next to this program: %w", err)
		}
		o.Binaries = filepath.Dir(self)
	}
	if err := o.shareMachine(); err != nil {
		return o, err
	}
	var err error
	o.Dir, err = realDir(o.Dir)
	return o, err
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

func (o *Options) shareMachine() error {
	var machine unix.Sysinfo_t
	if err := unix.Sysinfo(&machine); err != nil {
		return fmt.Errorf("get this machine's memory: %w", err)
	}
	agents := max(o.Agents, 1)
	setDefault(&o.AgentCPUs, api.CPU(max(1000, runtime.NumCPU()*1000/agents)))
	memory := int64(machine.Totalram) * int64(machine.Unit) / 4 * 3 / int64(agents)
	setDefault(&o.AgentMemory, max(minAgentMemory, api.Size(memory>>20<<20)))
	return nil
}

// validate returns all errors in the options.
func (o Options) validate() error {
	var faults []error
	fault := func(wrong bool, format string, args ...any) {
		if wrong {
			faults = append(faults, fmt.Errorf(format, args...))
		}
	}
	fault(o.Controls != 1 && o.Controls != 3 && o.Controls != 5,
		"%d control nodes: want 1, 3 or 5", o.Controls)
	fault(o.Agents < 0 || o.Agents > 100, "%d agents: want 0 to 100", o.Agents)
	fault(o.HTTPPort < 1 || o.HTTPPort+o.Controls-1 > 65535,
		"HTTP port %d: want %d ports from 1 to 65535", o.HTTPPort, o.Controls)
	fault(!slices.Contains([]docker.Mode{"", docker.ModeDocker, docker.ModeDirect, docker.ModeAuto}, docker.Mode(o.Runtime)), "runtime %q: want docker, direct or auto", o.Runtime)
	fault(o.WarmCount < 0 || o.WarmCount > maxWarm, "%d warm containers: want 0 to %d", o.WarmCount, maxWarm)
	fault(o.AgentCPUs < 0, "%s CPUs for each agent: must not be negative", o.AgentCPUs)
	fault(o.AgentMemory < 0, "%s for each agent: must not be negative", o.AgentMemory)
	for _, name := range []string{controlBinary, agentBinary, initBinary, fenceBinary} {
		if _, err := os.Stat(filepath.Join(o.Binaries, name)); err != nil {
			faults = append(faults, fmt.Errorf("%s is not in the directory of this program (install the packages ecs-control and ecs-agent, or run make build in a clone): %w", name, err))
		}
	}
	return errors.Join(faults...)
}

func (o Options) say(format string, args ...any) { fmt.Fprintf(o.Progress, format+"\n", args...) }

// Status is the output of dev up and dev status.
type Status struct {
	Dir       string   `json:"dir"`
	Cluster   string   `json:"cluster,omitempty"` // the name in certificates and in labels of containers
	Key       string   `json:"key"`
	Secret    string   `json:"secret"`
	Endpoints []string `json:"endpoints"`
	Nodes     []Node   `json:"nodes"`
}

// Node is one process of a cluster.
type Node struct {
	Name   string `json:"name"`
	Role   string `json:"role"` // control | agent
	Zone   string `json:"zone"`
	PID    int    `json:"pid"`             // 0: it is not running
	HTTP   string `json:"http"`            // URL; empty for agents
	Health string `json:"health"`          // URL
	RPC    string `json:"rpc,omitempty"`   // host:port; empty for agents
	Debug  string `json:"debug,omitempty"` // URL of Go's profiles
	Leader bool   `json:"leader"`
	// FencePID is the process of an agent's fence; 0: it has none, or it is not running.
	FencePID int `json:"fence_pid,omitempty"`
	fenced   bool
}

// Missing returns the names of the processes that are not running.
func (s *Status) Missing() (names []string) {
	for _, n := range s.Nodes {
		if n.PID == 0 {
			names = append(names, n.Name)
		}
		if n.fenced && n.FencePID == 0 {
			names = append(names, n.Name+fenceSuffix)
		}
	}
	return names
}

// Client returns a client that uses all control nodes.
func (s *Status) Client(options ...api.Option) (*api.Client, error) {
	return api.New(s.Endpoints, s.Key, s.Secret, options...)
}

// ReadStatus returns the current state of the cluster in dir. The error is fs.ErrNotExist
// if there is none.
func ReadStatus(ctx context.Context, dir string) (*Status, error) {
	c, err := open(dir)
	if err != nil {
		return nil, err
	}
	return c.status(ctx)
}
