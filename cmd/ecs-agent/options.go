package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"ecs/agent"
	"ecs/agent/health"
	"ecs/agent/runtime/cdi"
	"ecs/agent/runtime/dataset"
	"ecs/agent/runtime/direct"
	"ecs/internal/access"
	"ecs/internal/daemon"
	"ecs/internal/gce"
	"ecs/internal/localimage"
	"ecs/internal/netguard"
	"ecs/internal/node"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/ops/package/shipped"
	"ecs/proto/api"
)

const defaultSpoolSize = 2 << 30

// options holds an agent's settings and, once it has started, the agent itself.
type options struct {
	given
	running atomic.Pointer[runningAgent]
}

// given are an agent's settings, and the files that check has read.
type given struct {
	node.Place
	node.Trust
	metrics                daemon.Metrics
	signalfx               node.SignalFx
	outputAddr, healthAddr string
	cpus                   daemon.CPUs
	memory                 daemon.Bytes
	reserve                daemon.Reserve
	dockerHost             string
	egress                 bool
	defaultRegistry        string
	insecure, egressDeny   daemon.List
	hostsPrivate, hostsDNS daemon.List
	hostsCAFile            string
	hostsCA                []byte
	egressAllow            daemon.List
	artifactRegistry       daemon.List
	labels                 daemon.List
	datasetList, cdiDirs   daemon.List
	team, pool             string
	localImages            daemon.List
	runtime                daemon.Choice
	spoolSize, imageCache  daemon.Bytes
	warmCount              int
	warmMemory             daemon.Bytes
	grace, handOver        time.Duration
	spoolAge               time.Duration
	starts                 int
	fenceSocket, init      string
	cleanEngine            bool
	storeCredentials       string

	node         *pki.Node
	gossipKey    []byte
	capacity     task.Capacity
	attributes   map[string]string
	reach        netguard.Policy
	nameServers  []netip.AddrPort
	repositories []gce.Repository
	datasets     []dataset.Setting
	localNames   localimage.Names
}

func (o *options) define(fs *flag.FlagSet) {
	o.given = given{} // they may be read again
	o.reserve = daemon.Reserve{CPUs: 100, Memory: 256 << 20}
	o.runtime = daemon.Choice{Value: shipped.Runtime, Allowed: []string{string(direct.ModeDocker), string(direct.ModeDirect), string(direct.ModeAuto)}}
	o.spoolSize = defaultSpoolSize
	o.warmMemory = agent.DefaultWarmMemory
	o.Place.Define(fs, "/var/lib/ecs/agent")
	o.Trust.Define(fs)
	o.metrics.Define(fs)
	o.signalfx.Define(fs)
	fs.StringVar(&o.outputAddr, "output-addr", ":7450", "`HOST:PORT` from which control nodes fetch output")
	fs.StringVar(&o.healthAddr, "health-addr", "127.0.0.1:8081", "`HOST:PORT` for health checks and metrics; empty for none")
	fs.Var(&o.cpus, "cpus", "number `N` of CPUs for tasks (default: those of the machine less --reserve)")
	fs.Var(&o.memory, "memory", "`SIZE` of memory for tasks (default: that of the machine less --reserve)")
	fs.Var(&o.reserve, "reserve", "`cpu=N,memory=SIZE` of the machine that tasks don't get; not used for what --cpus and --memory set")
	fs.Var(&o.labels, "labels", "`NAME=VALUE,...` by which the constraints of tasks choose nodes")
	fs.Var(&o.datasetList, "datasets", "`NAME=/PATH:TEAM,...`: read-only directories that tasks can mount by name. "+
		"Separate several teams by colons; the team * stands for all callers")
	fs.Var(&o.cdiDirs, "cdi-dirs", "`DIRECTORIES` with the CDI files that describe this machine's GPUs, "+
		"or none to offer no GPUs (default: "+strings.Join(cdi.DefaultFiles(), ",")+")")
	fs.StringVar(&o.team, "team", "", "reserve this node for the tasks of the team with this `NAME`")
	fs.StringVar(&o.pool, "pool", "", "`NAME` of the pool of this machine, for the constraint node.pool; `ecsctl dep` sets it")
	fs.StringVar(&o.dockerHost, "docker-host", "", "`ADDRESS` of the engine (default: DOCKER_HOST, or the local socket)")
	fs.Var(&o.runtime, "runtime", "`docker|direct|auto`: what starts containers: the engine; the agent itself with crun or runc, which is several times as fast; or the agent where that works")
	fs.BoolVar(&o.egress, "egress", true, "offer tasks a network for outgoing connections")
	fs.StringVar(&o.defaultRegistry, "default-registry", "", "`REGISTRY` for images whose name has none (default docker.io)")
	fs.Var(&o.egressAllow, "egress-allow", "private IPv4 `NETWORKS` that tasks with egress or an allowlist may reach, or none. All others are closed, and so are this machine's subnets (default: none)")
	fs.Var(&o.egressDeny, "egress-deny", "additional IPv4 `NETWORKS` that tasks with egress or an allowlist can't reach")
	fs.Var(&o.hostsPrivate, "hosts-private", "private IPv4 `NETWORKS` that only tasks with an allowlist may reach, besides those of --egress-allow")
	fs.Var(&o.hostsDNS, "hosts-dns", "`ADDRESSES` of one or two name servers that resolve the names on the allowlists of tasks, with optional ports (default: those of this machine)")
	fs.StringVar(&o.hostsCAFile, "hosts-ca-file", "", "`FILE` with private certificate authorities in PEM, which are trusted besides those of this machine for the servers to whose requests a secret is added")
	fs.Var(&o.insecure, "insecure-registry", "`REGISTRIES` that may be used without TLS or a valid certificate, besides the engine's insecure-registries, which have to name them too")
	fs.Var(&o.artifactRegistry, "artifact-registry", "`REPOSITORIES` of Artifact Registry, as LOCATION-docker.pkg.dev/PROJECT/REPOSITORY or gcr.io/PROJECT, that this Compute Engine instance reads with its service account for every task without credentials")
	fs.Var(&o.localImages, "local-images", "`NAMES` of the images in this machine's Docker Engine that every caller may run "+
		"without a registry, such as app:1 or tools/*. A name without a tag means all tags, and the word allow means "+
		"all images (default: none)")
	fs.Var(&o.imageCache, "image-cache", "maximum `SIZE` of the pulled and stored images that no task uses; 0: no limit. They are also removed when the disk runs short, the least recently used first. Images that you brought to the engine are never removed")
	fs.Var(&o.spoolSize, "spool-size", "maximum `SIZE` of output kept on disk; the oldest of the owner with the most is removed first. The default is at most a quarter of the disk")
	fs.DurationVar(&o.spoolAge, "spool-age", task.MaxRunRetention,
		"`DURATION` after which the output of a finished task is removed, if it was not removed at the end of the task's retention")
	fs.StringVar(&o.storeCredentials, "object-store-credentials", "", "`FILE` with which this agent creates objects in the store that the control nodes name: an AWS credentials file for s3://, or for gs:// a configuration of workload identity federation or the JSON key of a service account; empty: the usual variables and files, or the instance's identity")
	fs.IntVar(&o.starts, "starts", direct.DefaultStarts, "how many containers `N` are started at the same time, and how many are removed; agents that share an engine should divide this number")
	fs.IntVar(&o.warmCount, "warm-count", shipped.WarmCount, "maximum number `N` of warm containers, started in advance for tasks like the recent ones; 0: none")
	fs.Var(&o.warmMemory, "warm-memory", "maximum `SIZE` of memory for warm containers, at 12MiB each; they use only memory that no task has reserved")
	fs.DurationVar(&o.grace, "grace", agent.DefaultGrace, "`DURATION` for which running tasks may continue when the agent is stopped")
	fs.DurationVar(&o.handOver, "hand-over", agent.DefaultHandOver, "`DURATION` that other agents have to fetch this agent's output when it leaves for good; 0: they don't fetch it")
	fs.StringVar(&o.fenceSocket, "fence-socket", "/run/ecs/fence.sock", "`PATH` of the socket of ecs-fence; empty: no fence")
	fs.BoolVar(&o.cleanEngine, "clean-engine", false, "remove the containers, the stored images, the network and the firewall rules of the cluster's tasks from this machine, and exit; for machines whose agents are gone for good")
	fs.StringVar(&o.init, "init", "", "`PATH` of ecs-init, the first process of every container (default: in the directory of ecs-agent)")
}

func (o *options) check() error {
	faults := []error{o.Place.Check(), o.metrics.Check(), o.signalfx.Check(), o.checkStoreCredentials(), o.checkRepositories(), daemon.CheckAddr("output-addr", o.outputAddr)}
	if o.healthAddr != "" {
		faults = append(faults, daemon.CheckAddr("health-addr", o.healthAddr))
	}
	if o.grace < 0 {
		faults = append(faults, fmt.Errorf("--grace %s: want no less than 0s", o.grace))
	}
	if o.handOver < 0 {
		faults = append(faults, fmt.Errorf("--hand-over %s: want no less than 0s", o.handOver))
	}
	if o.spoolAge <= 0 {
		faults = append(faults, fmt.Errorf("--spool-age %s: want more than 0s", o.spoolAge))
	}
	if o.starts < 1 {
		faults = append(faults, fmt.Errorf("--starts %d: want no less than 1", o.starts))
	}
	if o.warmCount < 0 || o.warmCount > agent.MaxWarmCount {
		faults = append(faults, fmt.Errorf("--warm-count %d: want 0 to %d", o.warmCount, agent.MaxWarmCount))
	}
	if o.memory != 0 && o.memory < task.MinMemory {
		faults = append(faults, fmt.Errorf("--memory %s: the smallest task needs %d bytes", o.memory.String(), task.MinMemory))
	}
	var err error
	if !o.Trust.Awaited() {
		if o.node, o.gossipKey, err = o.Trust.Load(pki.RoleAgent, o.DataDir); err != nil {
			faults = append(faults, err)
		}
	}
	faults = append(faults, o.checkNetwork())
	if o.capacity, err = o.measure(); err != nil {
		faults = append(faults, err)
	}
	if o.attributes, err = attributesOf(o.labels, o.team, o.pool); err != nil {
		faults = append(faults, err)
	} else {
		o.attributes[api.AttributeDefaultRegistry] = cmp.Or(o.defaultRegistry, "docker.io")
		o.attributes[task.AttributeReach] = o.reach.String()
	}
	if o.datasets, err = dataset.ParseSettings(o.datasetList); err != nil {
		faults = append(faults, fmt.Errorf("--datasets: %w", err))
	}
	if o.localNames, err = localimage.Parse(o.localImages); err != nil {
		faults = append(faults, fmt.Errorf("--local-images %w", err))
	}
	for _, dir := range o.cdiFiles() {
		if !filepath.IsAbs(dir) {
			faults = append(faults, fmt.Errorf("--cdi-dirs %q: want absolute paths, or just none", dir))
		}
	}
	if o.fenceSocket != "" && !filepath.IsAbs(o.fenceSocket) {
		faults = append(faults, fmt.Errorf("--fence-socket %q: want an absolute path", o.fenceSocket))
	}
	if o.init, err = findInit(o.init); err != nil {
		faults = append(faults, err)
	}
	return errors.Join(faults...)
}

// cdiFiles returns the meaning of the setting cdi-dirs.
func (o *options) cdiFiles() cdi.Files {
	switch {
	case len(o.cdiDirs) == 0:
		return cdi.DefaultFiles()
	case slices.Equal(o.cdiDirs, daemon.List{"none"}):
		return nil
	}
	return cdi.Files(o.cdiDirs)
}

// attributesOf returns the attributes of the registration for the settings labels, team and pool.
func attributesOf(labels []string, team, pool string) (map[string]string, error) {
	if len(labels) > task.MaxNodeLabels {
		return nil, fmt.Errorf("--labels: there are %d, want at most %d", len(labels), task.MaxNodeLabels)
	}
	all := make(map[string]string)
	for _, text := range labels {
		name, value, err := task.ParseNodeLabel(text)
		if err != nil {
			return nil, fmt.Errorf("--labels: %q %w", text, err)
		}
		if other, set := all[task.AttributeLabel+name]; set && other != value {
			return nil, fmt.Errorf("--labels: %s is both %s and %s: remove one of them", name, other, value)
		}
		all[task.AttributeLabel+name] = value
	}
	if team != "" {
		if err := access.CheckTeam(team); err != nil {
			return nil, fmt.Errorf("--team %q: the name %w", team, err)
		}
		all[task.AttributeTeam] = team
	}
	if pool != "" {
		if err := task.CheckPoolName(pool); err != nil {
			return nil, fmt.Errorf("--pool %q: the name %w", pool, err)
		}
		all[task.AttributePool] = pool
	}
	return all, nil
}

// findInit returns the absolute path of ecs-init, which containers need.
func findInit(path string) (string, error) {
	if path == "" {
		self, err := os.Executable()
		if err != nil {
			return "", fmt.Errorf("find ecs-init beside this program: %w", err)
		}
		path = filepath.Join(filepath.Dir(self), "ecs-init")
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return "", fmt.Errorf("--init: %w", err)
	}
	info, err := os.Stat(path)
	if err == nil && (!info.Mode().IsRegular() || info.Mode()&0o111 == 0) {
		err = fmt.Errorf("%s is not an executable file", path)
	}
	if err != nil {
		return "", fmt.Errorf("--init: %w", err)
	}
	return path, nil
}

// measure returns the capacity in the settings, and the machine's where they have none.
func (o *options) measure() (task.Capacity, error) {
	given := task.Capacity{MilliCPU: int64(o.cpus), Memory: int64(o.memory), Pids: health.MeasurePids()}
	if given.MilliCPU != 0 && given.Memory != 0 {
		return given, nil
	}
	has, err := health.MeasureCapacity(task.Capacity{MilliCPU: int64(o.reserve.CPUs), Memory: int64(o.reserve.Memory)})
	has.MilliCPU = cmp.Or(given.MilliCPU, has.MilliCPU)
	has.Memory = cmp.Or(given.Memory, has.Memory)
	has.Pids = given.Pids
	return has, err
}
