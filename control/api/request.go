package api

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"ecs/control/api/codec/strictjson"
	"ecs/internal/task"
	"ecs/internal/task/signals"
	"ecs/proto/api"
)

// Limits of API v2.
const (
	maxRetention    = 7 * 24 * time.Hour
	minMilliCPU     = 1
	minLimitCPU     = 10      // the engine accepts no limit below 0.01 cores
	maxMilliCPU     = 1 << 20 // about a thousand cores; whether a node has that many is checked later
	maxMemory       = math.MaxInt64 / 4
	minShm          = 4 << 10 // a page
	minDisk         = 1 << 20 // a program that writes nothing needs some files of the engine too
	minGVisorMemory = 64 << 20
)

// request is a parsed body.
type request struct {
	api       task.API
	spec      task.Spec
	secrets   task.Secrets
	maxInline int64
	// canonical returns equal bytes for equivalent bodies. It is only called for requests
	// with an idempotency key.
	canonical func() []byte
}

// parser parses request bodies.
type parser struct {
	grammar *grammar
	capAdd  []string // the capabilities that tasks may request
}

// v2 parses the body of POST /v2/tasks. The error is a *task.Error that lists every
// fault.
func (p *parser) v2(body []byte) (request, error) {
	f := new(strictjson.Faults)
	root, ok := strictjson.Decode(body, f)
	if !ok {
		return request{}, f.Err()
	}
	r := request{api: task.V2, maxInline: api.DefaultInline}
	o := strictjson.FieldsOf(root, f)
	o.Guesses = guesses
	o.NotYet("webhook")
	p.program(o, &r)
	p.input(o, &r.spec)
	digested := filesDigest(o) != ""
	r.canonical = func() []byte {
		if digested {
			return strictjson.Canonical("v2", without(root, "files_tar", "await_files"))
		}
		return strictjson.Canonical("v2", root)
	}
	r.spec.Outputs = outputPaths(o)
	p.resources(o, &r.spec)
	if m := r.spec.Resources.Memory; r.spec.Isolation == task.IsolationGVisor && m != 0 && m < minGVisorMemory {
		f.Add(o.At("resources")+"/memory", "", "must be at least %s with gVisor, which needs some of it", api.Size(minGVisorMemory))
	}
	if nested := o.Object("timeouts"); nested != nil {
		r.spec.Timeouts = timeouts(nested)
	}
	r.spec.Delivery = strictjson.Choice(o, "delivery", task.AtLeastOnce, task.AtMostOnce)
	retry(o, &r.spec)
	r.spec.Lease = o.Duration("lease", task.DefaultLease, task.MaxLease)
	p.placement(o, &r.spec)
	priority, _ := o.Count("priority", -task.MaxPriority, task.MaxPriority)
	r.spec.Priority = int(priority)
	if nested := o.Object("registry_auth"); nested != nil {
		r.secrets.Auth = credentials(nested)
	}
	r.spec.MaxOutput = o.Size("max_output", 1, task.MaxOutput)
	if v := o.Take("max_inline"); v != nil {
		r.maxInline = o.Size("max_inline", 0, api.MaxInline)
	}
	p.labels(o, &r.spec)
	r.spec.Retention = o.Duration("retention", time.Second, maxRetention)
	o.Done()
	return r, f.Err()
}

// program reads the members that describe the program and its environment.
func (p *parser) program(o *strictjson.Fields, r *request) {
	s := &r.spec
	s.Image = image(o, "image", parseImage)
	if pull := strictjson.Choice(o, "pull", api.PullAlways, api.PullMissing, api.PullNever); pull != api.PullMissing {
		s.Pull = task.PullPolicy(pull)
	}
	s.Command = o.Texts("command")
	s.Entrypoint = o.Texts("entrypoint")
	switch {
	case s.Command != nil && len(s.Command) == 0:
		o.Faults.Add(o.At("command"), "", "must not be empty; leave it out to run the image's own command")
	case len(s.Command) > 0 && s.Command[0] == "" && len(s.Entrypoint) == 0:
		o.Faults.Add(o.At("command")+"/0", "", "must not be empty")
	}
	if len(s.Entrypoint) > 0 && s.Entrypoint[0] == "" {
		o.Faults.Add(o.At("entrypoint")+"/0", "", "must not be empty")
	}
	s.Env = variables(o, "env")
	r.secrets.Env = variables(o, "secret_env")
	checkArguments(o.Faults, o.At("command"), s.Command)
	checkArguments(o.Faults, o.At("entrypoint"), s.Entrypoint)
	checkEnv(o.Faults, o.At("env"), s.Env)
	checkEnv(o.Faults, o.At("secret_env"), r.secrets.Env)
	checkTotal(o.Faults, s.Command, s.Entrypoint, s.Env, r.secrets.Env)
	s.Workdir = o.Text("workdir")
	checkWorkdir(o.Faults, o.At("workdir"), s.Workdir)
	s.User = o.Text("user")
	p.grammar.checkUser(o.Faults, o.At("user"), s.User)
	s.Ulimits = ulimits(o.Faults, o.At("ulimits"), o.Texts("ulimits"))
	s.DefaultCaps = strictjson.Choice(o, "capabilities", api.CapabilitiesNone, api.CapabilitiesDocker) == api.CapabilitiesDocker
	s.CapAdd = capabilities(o.Faults, o.At("cap_add"), o.Texts("cap_add"), p.capAdd)
	s.Network = strictjson.Choice(o, "network", task.NetworkNone, task.NetworkEgress)
	if strictjson.Choice(o, "isolation", api.IsolationDefault, api.IsolationGVisor) == api.IsolationGVisor {
		s.Isolation = task.IsolationGVisor
	}
	if text := o.Text("stop_signal"); text != "" {
		signal, ok := signals.Parse(text)
		if !ok {
			o.Faults.Add(o.At("stop_signal"), "", "must be the name or number of a signal, such as SIGTERM")
		}
		s.StopSignal = signals.Name(signal)
	}
}

func (p *parser) resources(o *strictjson.Fields, s *task.Spec) {
	n := o.Object("resources")
	if n == nil {
		return
	}
	r := &s.Resources
	r.MilliCPU = n.CPU("cpu", minMilliCPU, maxMilliCPU)
	r.MilliCPULimit = n.CPU("cpu_limit", minLimitCPU, maxMilliCPU)
	switch {
	case r.MilliCPULimit == 0:
	case r.MilliCPU == 0:
		r.MilliCPU = min(task.DefaultMilliCPU, r.MilliCPULimit)
	case r.MilliCPULimit < r.MilliCPU:
		n.Faults.Add(n.At("cpu_limit"), "", "must not be less than cpu")
	}
	r.Memory = n.Size("memory", task.MinMemory, maxMemory)
	r.Pids, _ = n.Count("pids", 1, task.MaxPids)
	r.Shm = n.Size("shm", minShm, maxMemory)
	r.Disk = n.Size("disk", minDisk, maxMemory)
	n.Done()
}

func (p *parser) placement(o *strictjson.Fields, s *task.Spec) {
	n := o.Object("placement")
	if n == nil {
		return
	}
	s.Placement.Constraints = constraints(n.Faults, n.At("constraints"), n.Texts("constraints"))
	s.Placement.Zones = n.Texts("zones")
	p.grammar.checkZones(n.Faults, n.At("zones"), s.Placement.Zones)
	s.Placement.Spread = strictjson.Choice(n, "spread", task.SpreadNodes, task.BinPack)
	n.Done()
}

func (p *parser) labels(o *strictjson.Fields, s *task.Spec) {
	v := o.Of("labels", strictjson.Object)
	if v == nil {
		return
	}
	if len(v.Members) > task.MaxLabels {
		o.Faults.Add(v.Pointer, "", "must have at most %d labels", task.MaxLabels)
		return
	}
	s.Labels = make(map[string]string, len(v.Members))
	for _, m := range v.Members {
		if m.Kind != strictjson.Text {
			o.Faults.Add(m.Pointer, "", "must be a string, not %s", m.Kind)
			continue
		}
		p.grammar.checkLabel(o.Faults, m.Pointer, m.Name, m.Text)
		s.Labels[m.Name] = m.Text
	}
}

func timeouts(n *strictjson.Fields) task.Timeouts {
	t := task.Timeouts{
		Queue: n.Duration("queue", time.Millisecond, task.MaxTimeout),
		Pull:  n.Duration("pull", time.Millisecond, task.MaxTimeout),
		Run:   n.Duration("run", time.Millisecond, task.MaxTimeout),
		Total: n.Duration("total", time.Millisecond, task.MaxTimeout),
	}
	if n.Take("grace") != nil {
		// A stored zero means the default.
		t.Grace = cmp.Or(n.Duration("grace", 0, task.MaxGrace), task.NoGrace)
	}
	n.Done()
	return t
}

// image reads an image reference, which is required.
func image(o *strictjson.Fields, name string, parse func(string) (string, error)) string {
	v := o.Of(name, strictjson.Text)
	if v == nil {
		if _, wrong := find(o.Members, name); !wrong {
			o.Faults.Add(o.At(name), "", "is missing")
		}
		return ""
	}
	ref, err := parse(v.Text)
	if err != nil {
		o.Faults.Add(v.Pointer, task.CodeImageRef, "%v", err)
	}
	return ref
}

// find returns a member unless it is absent or null.
func find(members []strictjson.Member, name string) (strictjson.Member, bool) {
	for _, m := range members {
		if m.Name == name && m.Kind != strictjson.Null {
			return m, true
		}
	}
	return strictjson.Member{}, false
}

// without returns an object without the members of these names.
func without(object strictjson.Value, names ...string) strictjson.Value {
	object.Members = slices.DeleteFunc(slices.Clone(object.Members), func(m strictjson.Member) bool { return slices.Contains(names, m.Name) })
	return object
}

// credentials reads the caller's name and password for the registry.
func credentials(n *strictjson.Fields) *task.RegistryAuth {
	auth := &task.RegistryAuth{Username: n.Text("username"), Password: n.Text("password"), Email: n.Text("email")}
	for _, name := range []string{"username", "password"} {
		if v, ok := find(n.Members, name); !ok || v.Kind == strictjson.Text && v.Text == "" {
			n.Faults.Add(n.At(name), "", "is missing or empty")
		}
	}
	if strings.Contains(auth.Username, ":") {
		n.Faults.Add(n.At("username"), "", "must not contain a colon")
	}
	n.Done()
	return auth
}
