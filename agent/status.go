package agent

import (
	"context"
	"maps"
	goruntime "runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/armon/go-metrics"

	"ecs/agent/handover"
	"ecs/agent/move"
	"ecs/agent/runtime"
	"ecs/agent/warm"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// measureEvery is the interval at which gauges are set.
const measureEvery = 10 * time.Second

// Handover is the progress of moving a leaving node's output to other agents.
type Handover = handover.Progress

// Move says what has become of a sandbox of a leaving node.
type Move = move.Result

// Status is an Agent's state, for people and for health checks.
type Status struct {
	Connected  bool
	Leader     string        // address of the control node that it is connected to
	Term       uint64        // the leader's term
	Epoch      uint64        // epoch of the current registration; 0: none
	Contact    time.Duration // age of the last contact with a leader
	Running    int           // attempts that have not ended
	Removing   int           // ended attempts whose container is not removed yet
	Unreported int           // results that the leader has not acknowledged
	Unfit      string        // why the node takes no tasks; empty: it does
	Images     int
	Handover   Handover // progress of moving this node's output when it leaves
	Moves      []Move   // the oldest first
	// StoreProblem is why the last upload to the object store has failed. It is empty if one has
	// succeeded since. The node takes tasks all the same.
	StoreProblem string
}

// Status can be called at any time and from any goroutine. Before and after Run it
// reports no attempts.
func (a *Agent) Status() Status {
	s := Status{Unreported: a.reporter.Unacknowledged(), StoreProblem: errorText(a.uploads.Problem())}
	s.Epoch, s.Contact = a.lease.State()
	s.Leader, s.Term, s.Connected = a.session.Leader()
	s.Running, s.Removing = a.supervisor.Running(), int(a.supervisor.removals.Load())
	p := a.health.State()
	s.Handover, s.Moves = a.sender.Progress(), a.mover.Results()
	s.Unfit, s.Images = p.Unfit, len(p.ImageNames())
	return s
}

// EngineDirs returns the directories in which the engine keeps images and containers. Unknown ones are empty.
func (a *Agent) EngineDirs() []string {
	engine := a.health.Engine()
	return []string{engine.Dir, engine.Layers}
}

func gauge[N int | int64](m *metrics.Metrics, name string, value N) {
	m.SetGauge([]string{"agent", name}, float32(value))
}

// measure sets gauges until ctx ends.
func (a *Agent) measure(ctx context.Context) {
	tick := time.NewTicker(measureEvery)
	defer tick.Stop()
	for {
		s := a.Status()
		unfit := 0
		if s.Unfit != "" {
			unfit = 1
		}
		gauge(a.cfg.Metrics, "unfit", unfit)
		gauge(a.cfg.Metrics, "results_unreported", s.Unreported)
		gauge(a.cfg.Metrics, "contact_age_ms", s.Contact.Milliseconds())
		if wait.Signal(ctx, tick.C) != nil {
			return
		}
	}
}

// Describe describes this node as its registration does. It can be called at any time and from any goroutine.
func (a *Agent) Describe() *task.Node {
	engine, now := a.health.Engine(), a.health.State()
	attributes := map[string]string{}
	maps.Copy(attributes, a.cfg.Attributes)
	attributes[task.AttributeIdentity] = "true"
	if engine.Egress {
		attributes[task.AttributeEgress] = "true"
	} else if engine.EgressWhy != "" {
		attributes[task.AttributeEgressWhy] = engine.EgressWhy
	}
	if engine.Hosts {
		attributes[task.AttributeHosts] = "true"
	} else if engine.HostsWhy != "" {
		attributes[task.AttributeHostsWhy] = engine.HostsWhy
	}
	if engine.Headers {
		attributes[task.AttributeHeaders] = "true"
	}
	if engine.GVisor {
		attributes[task.AttributeGVisor] = "true"
	} else if engine.GVisorWhy != "" {
		attributes[task.AttributeGVisorWhy] = engine.GVisorWhy
	}
	if engine.Setuid {
		attributes[task.AttributeSetuid] = "true"
	}
	if engine.GVisorSetuid {
		attributes[task.AttributeGVisorSetuid] = "true"
	}
	if engine.Exec {
		attributes[task.AttributeExec] = "true"
		attributes[task.AttributeIdleTimeout] = "true"
	}
	if engine.Saves {
		attributes[task.AttributePause] = "true"
		attributes[task.AttributeSaveChanges] = "true"
	}
	if engine.KeepsHoles {
		attributes[task.AttributeHoles] = "true"
	}
	if engine.NoDiskLimit {
		attributes[task.AttributeDiskLimit] = "false"
	}
	if engine.Direct != "" {
		attributes[task.AttributeDirect] = engine.Direct
	} else if engine.DirectWhy != "" {
		attributes[task.AttributeDirectWhy] = engine.DirectWhy
	}
	if engine.DirectEgressWhy != "" {
		attributes[task.AttributeDirectEgressWhy] = engine.DirectEgressWhy
	}
	if engine.PullsImages {
		attributes[task.AttributeEnginePulls] = "true"
	}
	attributes[task.AttributeDatasets] = "true"
	for _, d := range a.cfg.Datasets.Describe() {
		d.AddTo(attributes)
	}
	capacity := a.cfg.Capacity
	capacity.GPUs = describeGPUs(engine, a.gpus.Stuck(engine.GPUs), attributes)
	attributes[task.AttributeOverbook] = "true"
	attributes[task.AttributeStoredImages("linux/"+goruntime.GOARCH)] = "true"
	warmSlots := warm.Slots(a.cfg.WarmCount, a.cfg.WarmMemory)
	attributes[task.AttributeWarmSlots] = strconv.Itoa(warmSlots)
	if most := engine.MaxContainers; most > 0 {
		attributes[task.AttributeMaxTasks] = strconv.Itoa(max(most-warmSlots, most/2)) // a huge pool must leave room for tasks
	}
	gossip := ""
	if a.cfg.GossipAddr != nil {
		gossip = a.cfg.GossipAddr()
	}
	return &task.Node{GossipAddr: gossip, ID: a.cfg.ID, Name: a.cfg.Name, Zone: a.cfg.Zone, Version: a.cfg.Version,
		Capacity: capacity, Attributes: attributes, OutputAddr: a.cfg.OutputAddr,
		Engine: engine.Description, Unfit: now.Unfit}
}

// describeGPUs adds the node's GPUs to the attributes of its registration, and returns how many tasks can get. stuck has
// those that containers of ended attempts still hold.
func describeGPUs(engine runtime.Engine, stuck []string, attributes map[string]string) int64 {
	var models []string
	for _, g := range engine.GPUs {
		if !slices.Contains(models, g.Model) {
			models = append(models, g.Model)
		}
	}
	if len(models) > 0 {
		attributes[task.AttributeGPUs] = "true"
		attributes[task.AttributeGPUModel] = strings.Join(models, ", ")
	}
	if engine.GPUsWhy != "" {
		attributes[task.AttributeGPUsWhy] = engine.GPUsWhy
	} else if len(stuck) > 0 {
		attributes[task.AttributeGPUsWhy] = "a killed container has not ended, and still has " +
			strings.Join(stuck, ", ")
	}
	return int64(len(engine.GPUs) - len(stuck))
}
