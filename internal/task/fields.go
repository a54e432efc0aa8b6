package task

// Field says what a field of a task, or some of its values, needs of the cluster and of an agent.
type Field struct {
	Name  string // in the API
	Since uint32 // the log version that introduced it
	Used  func(*Task) bool
	// Clear removes the field under an older log version. It is for fields without which the task still
	// works. If it is nil, the task is refused.
	Clear func(*Task)

	// Each entry sets at least one of the following, which say what the field needs of an agent.

	// AnyAgent means that an agent older than Since may ignore the field.
	AnyAgent bool
	// OldAgentCannot ends an attempt on an agent older than Since. It continues "the agent's version can't".
	OldAgentCannot string
	// Attribute keeps the task off the nodes that have not registered it as "true". Without describes those nodes.
	Attribute string
	Without   Phrase
}

// Phrase describes one node or many in the explanation of why a task waits. Detail follows both forms.
type Phrase struct{ One, Many, Detail string }

// Fields has an entry for each field that the first release lacks, or that only some nodes offer. A message
// names the first entry that applies. The log uses Since and Attribute, so they are final once they are
// released: a new value of an old field gets an entry of its own. test/fields compares the table with the releases.
var Fields = []Field{
	{Name: "resources.memory_reservation", Since: 8, Used: func(t *Task) bool { return t.Spec.Resources.MemoryReservation != 0 },
		AnyAgent: true}, // see Node.Reserves
	{Name: "resources.pids_reservation", Since: 8, Used: func(t *Task) bool { return t.Spec.Resources.PidsReservation != 0 },
		Clear: func(t *Task) { t.Spec.Resources.PidsReservation = 0 }, AnyAgent: true},
	{Name: "max_output", Since: 7, Used: func(t *Task) bool { return t.Spec.MaxOutput > MaxOutput },
		OldAgentCannot: "keep more than 64 MiB of an output stream (max_output)"},
	{Name: "max_outputs", Since: 7, Used: func(t *Task) bool { return t.Spec.OutputsLimit() < MaxOutputsBytes },
		OldAgentCannot: "limit the files that a task keeps to less than 64 MiB (max_outputs)"},
	// A larger limit is the default with an object store, so it does not show that the task needs it.
	{Name: "max_outputs", Since: 7, Used: func(t *Task) bool { return t.Spec.MaxOutputs != 0 }, AnyAgent: true},
	{Name: "idle", Since: 7, Used: func(t *Task) bool { return t.Spec.Idle }, AnyAgent: true}, // it implies exec, which needs more
	{Name: "exec", Since: 7, Used: func(t *Task) bool { return t.Spec.Exec },
		OldAgentCannot: "run commands in a task's container (exec, idle)", Attribute: AttributeExec,
		Without: Phrase{One: "can't run commands in a task", Many: "can't run commands in a task",
			Detail: " (exec and idle need an agent of the current version with ecs-helper)"}},
	{Name: "pull", Since: 7, Used: func(t *Task) bool { return t.Spec.Pull != "" },
		OldAgentCannot: "follow a task's pull policy (pull)"},
	{Name: "files_tar", Since: 7, Used: func(t *Task) bool { return t.Spec.FilesTarSize > 0 || len(t.Spec.FilesTar) > 0 },
		OldAgentCannot: "unpack a tar of files that has links, empty directories, or more than a few small files (files_tar)"},
	{Name: "placement.constraints", Since: 6, Used: func(t *Task) bool { return len(t.Spec.Placement.Constraints) > 0 }, AnyAgent: true},
	{Name: "isolation", Since: 6, Used: func(t *Task) bool { return t.Spec.Isolation != "" },
		OldAgentCannot: "run a task in gVisor (isolation)", Attribute: AttributeGVisor,
		Without: Phrase{One: "has no gVisor", Many: "have no gVisor"}},
	{Name: "tty_size", Since: 5, Used: func(t *Task) bool { return t.Spec.TTYSize != TTYSize{} },
		Clear: func(t *Task) { t.Spec.TTYSize = TTYSize{} }, AnyAgent: true},
	{Name: "X-ECS-Attached", Since: 5, Used: func(t *Task) bool { return t.Spec.AwaitReader },
		Clear: func(t *Task) { t.Spec.AwaitReader = false }, AnyAgent: true},
	{Name: "timeouts.grace", Since: 5, Used: func(t *Task) bool { return t.Spec.Timeouts.Grace != 0 }, AnyAgent: true},
	{Name: "stop_signal", Since: 5, Used: func(t *Task) bool { return t.Spec.StopSignal != "" }, AnyAgent: true},
	{Name: "resources.shm", Since: 5, Used: func(t *Task) bool { return t.Spec.Resources.Shm != 0 }, AnyAgent: true},
	{Name: "resources.disk", Since: 5, Used: func(t *Task) bool { return t.Spec.Resources.Disk != 0 },
		OldAgentCannot: "limit what a task writes (resources.disk)"},
	{Name: "ulimits", Since: 5, Used: func(t *Task) bool { return len(t.Spec.Ulimits) > 0 }, AnyAgent: true},
	{Name: "priority", Since: 5, Used: func(t *Task) bool { return t.Spec.Priority != 0 }, AnyAgent: true},
	{Name: "await_files", Since: 5, Used: func(t *Task) bool { return t.Spec.AwaitFiles },
		OldAgentCannot: "receive files for a task (await_files)"},
	{Name: "network", Since: 2, Used: func(t *Task) bool { return t.Spec.Network == NetworkEgress },
		Attribute: AttributeEgress, Without: Phrase{One: "has no egress network", Many: "have no egress network"}},
	{Name: "webhook", Since: 7, Used: func(t *Task) bool { return len(t.Webhook) > 0 }, AnyAgent: true},
}
