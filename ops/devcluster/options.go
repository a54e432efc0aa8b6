// Package devcluster runs a complete cluster of real processes on this machine, for
// trying out ECS, and for demos, benchmarks and tests.
//
// Everything that belongs to a cluster is in one directory: its keys, and the settings,
// data, log and pid of each node. The processes outlive the program that started them.
// They are found by their command lines, which contain the directory, so that a reused
// pid is never mistaken for one of them.
package devcluster

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/prometheus/procfs"

	"ecs/proto/api"
)

// Options describe the cluster to start. Zero fields have the given defaults.
type Options struct {
	Dir      string   // default .ecs-dev
	Controls int      // default 3; 1, 3 or 5
	Agents   int      // default 3; NoAgents for none
	Zones    []string // default a, b, c; assigned to the nodes in turn
	HTTPPort int      // default 8448; the control nodes use this port and the next ones
	// TLS makes the control nodes serve HTTPS and HTTP/2, with a certificate of the cluster's own authority.
	TLS bool
	// Settings override what the other fields and the packages' files give the daemons.
	Settings []Setting
	// AgentCPUs and AgentMemory are the resources of each agent for tasks. By default the
	// machine is divided among the agents: at least one CPU each, and three quarters of
	// the memory in total.
	AgentCPUs   api.CPU
	AgentMemory api.Size
	// WarmCount is the maximum number of warm containers of each agent. Default: none.
	WarmCount int
	// Runtime is how the agents start containers: docker, direct or auto. Default: that of the agents.
	Runtime string
	// DefaultRegistry and InsecureRegistries are passed to the agents.
	DefaultRegistry    string
	InsecureRegistries []string
	// DockerHost is the engine that all agents use; default $DOCKER_HOST, else the local
	// one.
	DockerHost string
	// Binaries is the directory with ecs-control, ecs-agent, ecs-init, ecs-helper and ecs-fence;
	// default: that of the running executable.
	Binaries string
	// Limits enables the rate limits of a deployment. They are disabled by default,
	// because the cluster has only one user.
	Limits bool
	// Debug makes the control nodes serve Go's profiles; see Node.Debug.
	Debug bool
	// WebhookAllow are the addresses and prefixes that webhooks may call although they are not public.
	WebhookAllow []string
	// ObjectStore is the URL of a store for results, or the path of a directory. A missing directory is
	// created. Default: none; `ecsctl dev up` passes OwnStore.
	ObjectStore string
	// ObjectStoreCredentials is the file with which all nodes use it; default: what the environment has.
	ObjectStoreCredentials string
	// MaxResult limits what a task keeps in the store; default: that of the control nodes.
	MaxResult api.Size
	// CompareInterval is the time between comparisons of the control nodes' states; default: theirs.
	CompareInterval time.Duration
	// Flags has the values of the flags that these options come from, by name, and Given names those that the
	// user has set. A cluster that starts again refuses other values than those it was created with.
	Flags map[string]string
	Given []string
	// Within is how long it may take until the cluster is ready; default 60s.
	Within time.Duration
	// Progress, if not nil, receives progress messages.
	Progress io.Writer
}

// NoAgents, as the number of agents, starts only control nodes.
const NoAgents = -1

// DefaultDir is the default directory of a cluster.
const DefaultDir = ".ecs-dev"

// maxWarm is the largest number of warm containers that an agent accepts, and warmMemory is the
// memory that is reserved for each.
const (
	maxWarm    = 256
	warmMemory = api.Size(12 << 20)
)

// minAgentMemory is the least memory with which a task with default settings can run.
const minAgentMemory = api.Size(256 << 20)

func (o Options) withDefaults() (Options, error) {
	o.Dir = cmp.Or(o.Dir, DefaultDir)
	o.Controls = cmp.Or(o.Controls, 3)
	o.Agents = cmp.Or(o.Agents, 3)
	if o.Agents == NoAgents {
		o.Agents = 0
	}
	o.HTTPPort = cmp.Or(o.HTTPPort, 8448)
	o.Within = cmp.Or(o.Within, 60*time.Second)
	o.DockerHost = cmp.Or(o.DockerHost, os.Getenv("DOCKER_HOST"))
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

func (o *Options) shareMachine() error {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return err
	}
	machine, err := proc.Meminfo()
	if err != nil {
		return fmt.Errorf("get this machine's memory: %w", err)
	}
	agents := max(o.Agents, 1)
	o.AgentCPUs = cmp.Or(o.AgentCPUs, api.CPU(max(1000, runtime.NumCPU()*1000/agents)))
	memory := int64(*machine.MemTotalBytes) / 4 * 3 / int64(agents)
	o.AgentMemory = cmp.Or(o.AgentMemory, max(minAgentMemory, api.Size(memory>>20<<20)))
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
	fault(!slices.Contains([]string{"", "docker", "direct", "auto"}, o.Runtime), "runtime %q: want docker, direct or auto", o.Runtime)
	fault(o.WarmCount < 0 || o.WarmCount > maxWarm, "%d warm containers: want 0 to %d", o.WarmCount, maxWarm)
	fault(o.AgentCPUs < 0, "%s CPUs for each agent: must not be negative", o.AgentCPUs)
	fault(o.AgentMemory < 0, "%s for each agent: must not be negative", o.AgentMemory)
	fault(o.ObjectStore == "" && (o.ObjectStoreCredentials != "" || o.MaxResult != 0), "--object-store-credentials and --max-result need an object store; name one with --object-store")
	for _, name := range []string{controlBinary, agentBinary, initBinary, helperBinary, fenceBinary} {
		if _, err := os.Stat(filepath.Join(o.Binaries, name)); err != nil {
			faults = append(faults, fmt.Errorf("%s is not in the directory of this program (install the packages ecs-control and ecs-agent, or run make build in a clone): %w", name, err))
		}
	}
	return errors.Join(faults...)
}

func (o Options) say(format string, args ...any) { fmt.Fprintf(o.Progress, format+"\n", args...) }

func (o Options) warnOfVariables() {
	for _, message := range ignoredVariables(os.Environ()) {
		o.say("%s", message)
	}
}
