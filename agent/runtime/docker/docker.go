// Package docker runs attempts as containers of a Docker Engine, 20.10 or later. Test
// helpers apart, it is the only package that imports the engine's client. Depending on its Mode
// it has package direct start those that need no network.
//
// Everything it makes on the engine has labels that name the cluster, the node and the
// attempt. It never touches a container without its own labels.
package docker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/armon/go-metrics"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/client"

	"ecs/agent/fence"
	"ecs/agent/runtime"
)

// Time limits of one call to the engine. A call that exceeds them has failed, but the
// engine may still do what it was asked, so callers undo what they started.
const (
	shortCall = 10 * time.Second // for lookups
	// removeImage is for the removal of an image, which can have many thousand files.
	removeImage = 2 * time.Minute
	longCall    = time.Minute // to create, start or remove something
)

const (
	// DefaultStarts is how many containers the engine starts at once. More would not be
	// faster: they wait for the engine's own locks.
	DefaultStarts = 4
	// After hungCalls consecutive calls without an answer, Probe reports the engine as
	// unfit.
	hungCalls = 3
	// factsMaxAge is how long Probe uses the engine's last description of itself: to
	// answer, the engine runs three programs.
	factsMaxAge = 5 * time.Minute
)

// Config holds the settings of New.
type Config struct {
	Client *client.Client // nil: one is made for Host
	Host   string         // empty: $DOCKER_HOST, or the local socket
	// Cluster and Node are the agent's labels. Agents that share an engine must differ in
	// one of them.
	Cluster, Node string
	// Egress offers a network to tasks: one bridge for the whole cluster. iptables rules
	// block the host's own ports, the metadata server and EgressDeny.
	Egress bool
	// EgressDeny are the IPv4 networks (CIDR) that tasks can't reach, except for this
	// machine's name servers in them. Nil: the private subnets that this machine is
	// connected to, where the cluster's other nodes are. Set it if the machine's address
	// does not show its subnet (some clouds assign a /32). Empty: none.
	EgressDeny []string
	// Mode says what starts the containers of tasks without network.
	Mode Mode
	// InitBinary is the path of ecs-init, which is PID 1 of every container.
	InitBinary string
	// StateDir holds the directories and records of attempts, which the agent's next
	// process reads. It must allow the execution of programs and belongs to this agent
	// alone.
	StateDir string
	// Starts is how many containers the engine starts at once. Default DefaultStarts.
	// Agents that share an engine divide this number among them.
	Starts int
	// Fence ends containers from outside when their lease is over. Nil: there is no
	// fence.
	Fence   Fence
	Log     *slog.Logger
	Metrics *metrics.Metrics
}

// Fence is implemented by fence.Client.
type Fence interface {
	Add(ctx context.Context, e fence.Entry) error
	Holds(id string) time.Duration
	Renew(id string, deadline time.Duration)
	Remove(ctx context.Context, id string) error
	Kill(ctx context.Context, id string) error
}

var _ Fence = (*fence.Client)(nil)

// Runtime implements runtime.Runtime and runtime.ImageStore on one engine. It
// is safe for concurrent use.
type Runtime struct {
	cfg            Config
	client         *client.Client
	log            *slog.Logger
	dirs           hostDirs
	images         imageConfigs
	lookups        lookups
	starts         *startQueue
	warm           warmOwners
	egress         *egress
	probe          probe
	gvisor         featureProbe
	direct         directChoice
	templates      templates
	unanswered     atomic.Int32 // consecutive calls without an answer in time
	probed, reaped atomic.Bool  // at least once

	// life ends with Close, which then waits for all goroutines in tasks.
	life   context.Context
	finish context.CancelCauseFunc
	tasks  sync.WaitGroup

	learned struct {
		sync.Mutex
		facts
		known time.Time // when they were read; zero: never
	}
}

var (
	_ runtime.Runtime    = (*Runtime)(nil)
	_ runtime.ImageStore = (*Runtime)(nil)
)

// New makes a Runtime without any I/O. If Host is wrong, every method returns an error.
func New(cfg Config) *Runtime {
	if cfg.Starts <= 0 {
		cfg.Starts = DefaultStarts
	}
	c := cfg.Client
	if c == nil {
		c = newClient(cfg.Host)
	}
	r := &Runtime{
		cfg:    cfg,
		client: c,
		log:    cfg.Log,
		dirs:   hostDirs{root: cfg.StateDir, binary: cfg.InitBinary},
		starts: newStartQueue(cfg.Starts),
	}
	r.life, r.finish = context.WithCancelCause(context.Background())
	if cfg.Egress {
		r.egress = newEgress(r)
	}
	return r
}

func newClient(host string) *client.Client {
	if host == "" {
		host = os.Getenv("DOCKER_HOST")
	}
	if host == "" {
		host = client.DefaultDockerHost
	}
	c, err := client.NewClientWithOpts(client.WithHost(host), client.WithTLSClientConfigFromEnv(), client.WithAPIVersionNegotiation())
	if err == nil {
		return c
	}
	broken := fmt.Errorf("engine address %q: %w", host, err)
	c, err = client.NewClientWithOpts(client.WithDialContext(func(context.Context, string, string) (net.Conn, error) {
		return nil, broken
	}))
	if err != nil {
		panic(err) // the library's own defaults
	}
	return c
}

// errClosed is the cause of the end of all goroutines after Close.
var errClosed = errors.New("the agent is shutting down")

// Close disconnects from every container and closes the client's connections. Nothing is
// written to any sink after it. Containers keep running: the agent's next process adopts
// or removes them. The cluster's network stays too, because other agents may use it;
// Cleanup removes it.
func (r *Runtime) Close(ctx context.Context) error {
	r.finish(errClosed)
	r.tasks.Wait()
	r.closeDirect(ctx)
	if r.cfg.Client == nil {
		return r.client.Close()
	}
	return nil
}

// Probe implements runtime.Runtime.
func (r *Runtime) Probe(ctx context.Context) (runtime.Engine, error) {
	if host := r.client.DaemonHost(); !strings.HasPrefix(host, "unix://") {
		return runtime.Engine{}, fmt.Errorf("docker engine at %s: it has to be on this machine, because the agent connects to its containers directly", host)
	}
	if _, err := r.dirs.install(); err != nil {
		return runtime.Engine{}, fmt.Errorf("prepare for containers: %w", err)
	}
	if err := r.alive(ctx); err != nil {
		r.forget()
		if client.IsErrConnectionFailed(err) {
			return runtime.Engine{}, fmt.Errorf("nothing answers at %s: start Docker Engine (systemctl start docker)", r.client.DaemonHost())
		}
		return runtime.Engine{}, fmt.Errorf("docker engine at %s: %w", r.client.DaemonHost(), err)
	}
	info, err := r.info(ctx)
	if err != nil {
		return runtime.Engine{}, fmt.Errorf("docker engine at %s: %w", r.client.DaemonHost(), err)
	}
	e := runtime.Engine{
		Version:    info.ServerVersion,
		APIVersion: r.client.ClientVersion(),
		MilliCPU:   int64(info.NCPU) * 1000,
		Memory:     info.MemTotal,
		Dir:        info.DockerRootDir,
		Layers:     layersDir(info.Info, containerdConfig),
		EgressWhy:  "tasks on this node can't have a network: egress is off",
	}
	e.Description = fmt.Sprintf("Docker %s, %s, API %s, cgroup v%s", e.Version, imageStore(info.Info), e.APIVersion, info.CgroupVersion)
	if err := r.probeStarts(ctx, info.Info, &e); err != nil {
		return runtime.Engine{}, err
	}
	if r.egress == nil {
		return e, nil
	}
	switch _, err := r.egress.ensure(ctx); {
	case err == nil:
		e.Egress, e.EgressWhy = true, ""
	case r.egress.offered.Load():
		// The leader still sends tasks that need the network. If the node registered
		// without it now, that would hold until the agent is restarted, however short the
		// fault.
		return runtime.Engine{}, err
	default:
		e.EgressWhy = runtime.Reason(err.Error()) + "; once that is fixed, restart the agent"
	}
	return e, nil
}

// probeStarts finds out in which ways containers start. Trials may take seconds on a busy machine. They are left to the
// second call if there are attempts to adopt, whose leases are renewed only after the first.
func (r *Runtime) probeStarts(ctx context.Context, engine system.Info, e *runtime.Engine) error {
	mayTry := r.probed.Swap(true) || !r.dirs.hasAttempts()
	ctx, cancel := partOf(ctx)
	defer cancel()
	if mayTry && r.wantsDirect() {
		if err := r.probeDirect(ctx, engine, e); err != nil {
			return err
		}
	}
	if err := r.probe.verdict(); err != nil {
		return noStart(err)
	}
	return r.probeGVisor(ctx, engine, mayTry, e)
}

// imageStore names the engine's image store: containerd's, as in new installations of
// Engine 29, or that of a storage driver.
func imageStore(engine system.Info) string {
	if usesContainerd(engine) {
		return "containerd image store"
	}
	return engine.Driver + " image store"
}

func usesContainerd(engine system.Info) bool {
	return slices.ContainsFunc(engine.DriverStatus, func(status [2]string) bool {
		return status[0] == "driver-type" && strings.HasPrefix(status[1], "io.containerd.snapshotter")
	})
}

// alive pings the engine. After hungCalls calls without an answer it lists containers
// instead, which needs more of the engine than a ping.
func (r *Runtime) alive(ctx context.Context) error {
	if r.unanswered.Load() < hungCalls {
		return r.call(ctx, "ping", shortCall, func(ctx context.Context) error {
			_, err := r.client.Ping(ctx)
			return err
		})
	}
	err := r.call(ctx, "list", shortCall, func(ctx context.Context) error {
		_, err := r.client.ContainerList(ctx, container.ListOptions{Filters: r.ownFilter(), All: true})
		return err
	})
	if err != nil {
		return fmt.Errorf("%d calls in a row got no answer: %w", r.unanswered.Load(), err)
	}
	return nil
}

// facts describe an engine.
type facts struct {
	system.Info
	score      int  // the lowest oom_score_adj it can set
	limitsDisk bool // see canLimitDisk
}

// info returns the engine's description of itself, which is cached for factsMaxAge.
func (r *Runtime) info(ctx context.Context) (facts, error) { return r.infoWithin(ctx, factsMaxAge) }

// infoWithin returns a description that is younger than maxAge.
func (r *Runtime) infoWithin(ctx context.Context, maxAge time.Duration) (facts, error) {
	r.learned.Lock()
	f, known := r.learned.facts, r.learned.known
	r.learned.Unlock()
	if !known.IsZero() && time.Since(known) < maxAge {
		return f, nil
	}
	err := r.call(ctx, "info", shortCall, func(ctx context.Context) (err error) {
		if f.Info, err = r.client.Info(ctx); err == nil {
			f.score, err = r.lowestScore(ctx)
			mounts, _ := os.ReadFile("/proc/self/mountinfo") // without it there is no limit
			f.limitsDisk = canLimitDisk(f.Driver, f.DockerRootDir, string(mounts))
		}
		return err
	})
	if err != nil {
		return facts{}, err
	}
	r.learned.Lock()
	r.learned.facts, r.learned.known = f, time.Now()
	r.learned.Unlock()
	return f, nil
}

// forget clears the cache of info: after a failure another engine may answer.
func (r *Runtime) forget() {
	r.learned.Lock()
	r.learned.known = time.Time{}
	r.learned.Unlock()
}

// call runs one call to the engine with a time limit and measures it. Any answer in time,
// also a refusal, shows that the engine is alive.
func (r *Runtime) call(ctx context.Context, name string, limit time.Duration, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no answer from the engine in %s", limit))
	defer cancel()
	begun := time.Now()
	err := do(ctx)
	r.measure(name, begun, err)
	if err == nil || ctx.Err() == nil {
		r.unanswered.Store(0)
		return err
	}
	if time.Since(begun) >= limit {
		r.unanswered.Add(1)
		return fmt.Errorf("%s: %w", name, context.Cause(ctx))
	}
	return err
}
