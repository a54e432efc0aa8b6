package codec

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"ecs/control/codec/strictjson"
	"ecs/control/webhook/target"
	"ecs/internal/task"
	"ecs/internal/task/signals"
	"ecs/proto/api"
)

// Limits of API v2.
const (
	minMilliCPU    = 1
	minLimitCPU    = 10      // the engine accepts no limit below 0.01 cores
	maxMilliCPU    = 1 << 20 // about a thousand cores; whether a node has that many is checked later
	maxMemory      = math.MaxInt64 / 4
	minReservation = 1 << 20 // of memory; a smaller number has probably lost its unit
	minShm         = 4 << 10 // a page
	minDisk        = 1 << 20 // a program that writes nothing needs some files of the engine too
	minResult      = 1 << 10 // the size of a tar without files
	maxExitCode    = 255
)

// Request is the parsed body of a request that submits a task.
type Request struct {
	API     task.API
	Spec    task.Spec
	Secrets task.Secrets
	// HeaderRules is not nil if the task is to have rules that add headers, now or later.
	HeaderRules []HeaderRule
	Webhook     *target.Target // nil: none
	MaxInline   int64          // how many bytes of each output stream the answer may contain
	// DefaultSaveEvery replaces Spec.SaveEvery if the cluster can save running sandboxes. It is 0 if the caller has chosen a value.
	DefaultSaveEvery time.Duration
	// DeclinesGVisor says that the body names the default isolation, which Spec cannot tell from naming none.
	DeclinesGVisor bool
	// Canonical returns equal bytes for equivalent bodies. It is a function because only
	// requests with an idempotency key need the result.
	Canonical func() []byte
}

// ParseTask parses the body of POST /v2/tasks.
func ParseTask(body []byte) (Request, error) {
	r := Request{API: task.V2, MaxInline: api.DefaultInline}
	err := strictjson.Parse(body, func(o *strictjson.Fields) {
		parseSpec(o, &r)
		r.Webhook = parseWebhook(o)
	})
	return r, err
}

// parseSpec reads the fields of a task. Their faults are listed in the order of reading.
func parseSpec(o *strictjson.Fields, r *Request) {
	s := &r.Spec
	o.Guesses = guesses
	parseProgram(o, r)
	parseInput(o, s)
	root, digested := o.Value, filesDigest(o) != ""
	r.Canonical = func() []byte {
		if digested {
			return strictjson.Canonical("v2", without(root, "files_tar", "await_files"))
		}
		return strictjson.Canonical("v2", root)
	}
	s.Outputs = outputPaths(o)
	if s.CreateOutputs = o.Bool("create_outputs"); s.CreateOutputs && len(s.Outputs) == 0 {
		o.Faults.Add(o.At("create_outputs"), "", "has nothing to create; name the directories in outputs (--output)")
	}
	s.Datasets = datasets(o, s)
	parseResources(o, s)
	s.AllowOOMKills = o.Bool("allow_oom_kills")
	if nested := o.Object("timeouts"); nested != nil {
		s.Timeouts = parseTimeouts(nested)
	}
	s.Delivery = strictjson.Choice(o, "delivery", task.AtLeastOnce, task.AtMostOnce)
	parseRetry(o, s)
	s.Lease = o.Duration("lease", task.DefaultLease, task.MaxLease)
	parsePlacement(o, s)
	priority, _ := o.Count("priority", -task.MaxPriority, task.MaxPriority)
	s.Priority = int(priority)
	if nested := o.Object("registry_auth"); nested != nil {
		r.Secrets.Auth = credentials(nested)
	}
	parseResultLimits(o, s)
	if v := o.Take("max_inline"); v != nil {
		r.MaxInline = o.Size("max_inline", 0, api.MaxInline)
	}
	parseLabels(o, s)
	s.Retention = o.Duration("retention", time.Second, task.MaxRetention)
	s.RetentionAsked = s.Retention != 0
	parseExec(o, s)
	parseSaveEvery(o, r)
}

// renderSpec is the opposite of parseSpec. Of secrets and input it shows only names and sizes.
func renderSpec(s *task.Spec) api.Spec {
	return api.Spec{
		Image: s.Image, Pull: string(s.Pull), Command: s.Command, Entrypoint: s.Entrypoint, Env: s.Env, SecretEnv: s.SecretEnvNames,
		Secrets: texts(s.StoredSecrets), HeaderHosts: s.HeaderHosts(), Datasets: texts(s.Datasets),
		Identity: renderIdentities(s, false), HeaderIdentity: renderIdentities(s, true),
		Workdir: s.Workdir, User: s.User, Ulimits: texts(s.Ulimits), Capabilities: CapabilitySet(s), CapAdd: s.CapAdd, AllowSetuid: s.AllowSetuid,
		Network: string(s.Network), AllowHosts: s.AllowHosts, Isolation: string(s.Isolation), StopSignal: s.StopSignal,
		StdinBytes: s.StdinSize, OpenStdin: s.OpenStdin, TTY: s.TTY, Exec: s.Exec, Idle: s.Idle,
		OnDeadline: renderOnDeadline(s), AutoResume: s.AutoResume, SaveEvery: api.Duration(s.SaveEvery), PublicPorts: s.PublicPorts, PortHost: s.PortHost,
		Files: renderFiles(s.Files), FilesTarBytes: s.FilesTarSize, AwaitFiles: s.AwaitFiles, Outputs: s.Outputs, CreateOutputs: s.CreateOutputs,
		Resources: renderResources(s.Resources), AllowOOMKills: s.AllowOOMKills, Timeouts: renderTimeouts(s.Timeouts),
		Delivery: string(s.Delivery), Retry: renderRetry(s), Lease: api.Duration(s.Lease),
		Placement: renderPlacement(s.Placement), Priority: s.Priority,
		HasRegistryAuth: s.HasAuth, MaxOutput: api.Size(s.MaxOutput), MaxOutputs: api.Size(s.MaxOutputs),
		Labels: s.Labels, Retention: api.Duration(s.Retention),
	}
}

// parseResultLimits reads how much of its output and files a task keeps. What the cluster allows is
// checked later, so that the refusal can name the actual limit.
func parseResultLimits(o *strictjson.Fields, s *task.Spec) {
	s.MaxOutput = o.Size("max_output", 1, maxMemory)
	s.MaxOutputs = o.Size("max_outputs", minResult, maxMemory)
	if s.MaxOutputs > 0 && len(s.Outputs) == 0 {
		o.Faults.Add(o.At("max_outputs"), "", "limits the files that a task keeps, but this task names none; stdout and stderr have a limit of their own")
	}
}

// parseProgram reads the members that describe the program and its environment.
func parseProgram(o *strictjson.Fields, r *Request) {
	s := &r.Spec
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
	r.Secrets.Env = variables(o, "secret_env")
	s.StoredSecrets = secretUses(o)
	s.Identities = identities(o)
	checkArguments(o.Faults, o.At("command"), s.Command)
	checkArguments(o.Faults, o.At("entrypoint"), s.Entrypoint)
	checkEnv(o.Faults, o.At("env"), s.Env)
	checkEnv(o.Faults, o.At("secret_env"), r.Secrets.Env)
	checkTotal(o.Faults, s.Command, s.Entrypoint, s.Env, r.Secrets.Env)
	s.Workdir = o.Text("workdir")
	checkWorkdir(o.Faults, o.At("workdir"), s.Workdir)
	s.User = o.Text("user")
	checkUser(o.Faults, o.At("user"), s.User)
	s.Ulimits = ulimits(o.Faults, o.At("ulimits"), o.Texts("ulimits"))
	parsePrivileges(o, s)
	parseNetwork(o, s)
	switch strictjson.Choice(o, "isolation", api.IsolationDefault, api.IsolationGVisor) {
	case api.IsolationGVisor:
		s.Isolation = task.IsolationGVisor
	case api.IsolationDefault:
		r.DeclinesGVisor = true
	}
	if text := o.Text("stop_signal"); text != "" {
		signal, ok := signals.Parse(text)
		if !ok {
			o.Faults.Add(o.At("stop_signal"), "", "must be the name or number of a signal, such as SIGTERM")
		}
		s.StopSignal = signals.Name(signal)
	}
}

// parsePrivileges reads what root may do in the task, and whether other users can become root.
func parsePrivileges(o *strictjson.Fields, s *task.Spec) {
	set := strictjson.Choice(o, "capabilities", api.CapabilitiesNone, api.CapabilitiesDocker)
	s.DefaultCaps = set == api.CapabilitiesDocker
	s.CapAdd = capabilities(o.Faults, o.At("cap_add"), o.Texts("cap_add"))
	if s.AllowSetuid = o.Bool("allow_setuid"); !s.AllowSetuid || s.HasSetuidCaps() {
		return
	}
	if set == api.CapabilitiesNone {
		o.Faults.Add(o.At("allow_setuid"), "", "needs the capabilities SETGID and SETUID: add them to cap_add, or leave out the field capabilities")
	}
	s.DefaultCaps = true // people use sudo to install packages, which needs most of them
}

// CapabilitySet returns the value of the field capabilities. It is empty for the default, none.
func CapabilitySet(s *task.Spec) string {
	if s.DefaultCaps {
		return api.CapabilitiesDocker
	}
	return ""
}

// parseResources reads the limits of a task. s.Isolation must be set already.
func parseResources(o *strictjson.Fields, s *task.Spec) {
	n := o.Object("resources")
	if n == nil {
		return
	}
	r := &s.Resources
	r.MilliCPU = n.CPU("cpu", minMilliCPU, maxMilliCPU)
	r.MilliCPULimit = n.CPU("cpu_limit", minLimitCPU, maxMilliCPU)
	if r.MilliCPULimit != 0 && r.MilliCPULimit < r.MilliCPU {
		n.Faults.Add(n.At("cpu_limit"), "", "must not be less than cpu")
	}
	r.Memory = n.Size("memory", task.MinMemory, maxMemory)
	r.MemoryReservation = n.Size("memory_reservation", minReservation, maxMemory)
	if r.Memory != 0 && r.MemoryReservation > r.Memory {
		n.Faults.Add(n.At("memory_reservation"), "", "must not be more than memory, which is the limit")
	}
	r.Pids, _ = n.Count("pids", 1, task.MaxPids)
	r.Shm = n.Size("shm", minShm, maxMemory)
	r.Disk = n.Size("disk", minDisk, maxMemory)
	r.GPUs, _ = n.Count("gpus", 0, task.MaxGPUs)
	if r.GPUs > 0 && s.Isolation == task.IsolationGVisor {
		n.Faults.Add(n.At("gpus"), "", "cannot be used in gVisor; leave out the field isolation (--isolation)")
	}
	n.Done()
	if m := s.Resources.Memory; s.Isolation == task.IsolationGVisor && m != 0 && m < task.MinGVisorMemory {
		o.Faults.Add(o.At("resources")+"/memory", "", "must be at least %s with gVisor, which needs some of it",
			api.Size(task.MinGVisorMemory))
	}
}

func renderResources(r task.Resources) api.Resources {
	return api.Resources{CPU: api.CPU(r.MilliCPU), CPULimit: api.CPU(r.MilliCPULimit),
		Memory: api.Size(r.Memory), MemoryReservation: api.Size(r.MemoryReservation), Pids: r.Pids,
		Shm: api.Size(r.Shm), Disk: api.Size(r.Disk), GPUs: r.GPUs}
}

func parseTimeouts(n *strictjson.Fields) task.Timeouts {
	t := task.Timeouts{
		Queue:  n.Duration("queue", time.Millisecond, task.MaxTimeout),
		Pull:   n.Duration("pull", time.Millisecond, task.MaxTimeout),
		Run:    n.Duration("run", time.Millisecond, task.MaxTimeout),
		Total:  n.Duration("total", time.Millisecond, task.MaxTimeout),
		Paused: n.Duration("paused", time.Second, task.MaxPaused),
		Idle:   n.Duration("idle", time.Second, task.MaxTimeout),
	}
	if n.Take("grace") != nil {
		// A stored zero means the default.
		t.Grace = cmp.Or(n.Duration("grace", 0, task.MaxGrace), task.NoGrace)
	}
	n.Done()
	return t
}

func renderTimeouts(t task.Timeouts) api.Timeouts {
	return api.Timeouts{Queue: api.Duration(t.Queue), Pull: api.Duration(t.Pull), Run: api.Duration(t.Run),
		Total: api.Duration(t.Total), Grace: new(api.Duration(t.AfterStop(0))), Paused: api.Duration(t.Paused), Idle: api.Duration(t.Idle)}
}

// parseRetry reads how often and when attempts are repeated. s.Delivery must be set already.
func parseRetry(o *strictjson.Fields, s *task.Spec) {
	s.InfrastructureRetries = task.DefaultRetries
	n := o.Object("retry")
	if n == nil {
		return
	}
	if count, ok := n.Count("infrastructure", 0, task.MaxRetries); ok {
		s.InfrastructureRetries = int(count)
	}
	count, _ := n.Count("program", 0, task.MaxRetries)
	s.ProgramRetries = int(count)
	s.RetryExitCodes = exitCodes(n)
	s.RetryBackoff = n.Duration("backoff", time.Millisecond, task.MaxBackoff)
	once := s.Delivery == task.AtMostOnce || s.Delivery == "" && s.OpenStdin
	switch {
	case s.ProgramRetries > 0 && once:
		n.Faults.Add(n.At("program"), "", `must be 0 for a task that runs at most once; set "delivery":"at_least_once" to retry it`)
	case s.ProgramRetries == 0:
		for _, name := range []string{"on_exit_codes", "backoff"} {
			if n.Member(name) != nil {
				n.Faults.Add(n.At(name), "", "has no effect without the field program, the number of retries")
			}
		}
	}
	n.Done()
}

func renderRetry(s *task.Spec) api.Retry {
	return api.Retry{Infrastructure: new(s.InfrastructureRetries), Program: s.ProgramRetries,
		OnExitCodes: s.RetryExitCodes, Backoff: api.Duration(s.RetryBackoff)}
}

// exitCodes reads the exit codes after which the program is retried. It returns them
// sorted and without duplicates.
func exitCodes(n *strictjson.Fields) []int {
	v := n.Of("on_exit_codes", strictjson.Array)
	if v == nil {
		return nil
	}
	if len(v.Items) == 0 || len(v.Items) > task.MaxExitCodes {
		n.Faults.Add(v.Pointer, "", "must have 1 to %d exit codes; leave it out to retry after every code except 0", task.MaxExitCodes)
		return nil
	}
	codes := make([]int, 0, len(v.Items))
	for _, item := range v.Items {
		code, err := strictjson.ParseCount(item.Text)
		if item.Kind != strictjson.Number || err != nil || code < 1 || code > maxExitCode {
			n.Faults.Add(item.Pointer, "", "must be an exit code between 1 and %d", maxExitCode)
			continue
		}
		codes = append(codes, int(code))
	}
	slices.Sort(codes)
	return slices.Compact(codes)
}

func parsePlacement(o *strictjson.Fields, s *task.Spec) {
	n := o.Object("placement")
	if n == nil {
		return
	}
	s.Placement.Constraints = constraints(n.Faults, n.At("constraints"), n.Texts("constraints"))
	s.Placement.Zones = n.Texts("zones")
	checkZones(n.Faults, n.At("zones"), s.Placement.Zones)
	s.Placement.Spread = strictjson.Choice(n, "spread", task.SpreadNodes, task.BinPack)
	n.Done()
}

func renderPlacement(p task.Placement) api.Placement {
	return api.Placement{Zones: p.Zones, Spread: string(p.Spread), Constraints: texts(p.Constraints)}
}

func parseLabels(o *strictjson.Fields, s *task.Spec) {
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
		checkLabel(o.Faults, m.Pointer, m.Name, m.Text)
		s.Labels[m.Name] = m.Text
	}
}

// credentials reads the caller's name and password for the registry.
func credentials(n *strictjson.Fields) *task.RegistryAuth {
	auth := &task.RegistryAuth{Username: n.Text("username"), Password: n.Text("password"), Email: n.Text("email")}
	for _, name := range []string{"username", "password"} {
		if v := n.Member(name); v == nil || v.Kind == strictjson.Text && v.Text == "" {
			n.Faults.Add(n.At(name), "", "is missing or empty")
		}
	}
	if strings.Contains(auth.Username, ":") {
		n.Faults.Add(n.At("username"), "", "must not contain a colon")
	}
	n.Done()
	return auth
}

// without returns an object without the members of these names.
func without(object strictjson.Value, names ...string) strictjson.Value {
	object.Members = slices.DeleteFunc(slices.Clone(object.Members), func(m strictjson.Member) bool { return slices.Contains(names, m.Name) })
	return object
}

func texts[T fmt.Stringer](all []T) (out []string) {
	for _, v := range all {
		out = append(out, v.String())
	}
	return out
}
