package task

// Field describes what the cluster and an agent must support for a task to use a field, or certain values of a field.
type Field struct {
	Name  string // the field's name in the API
	Since uint32 // the log version that introduced it
	Used  func(*Task) bool
	// Clear removes the field from a task if the cluster's log version is older than Since. It is set for fields that the
	// task can do without. If Clear is nil, such a task is refused instead.
	Clear func(*Task)

	// Each entry sets at least one of the following, which say what the field needs of an agent.

	// AnyAgent means that an agent older than Since may ignore the field.
	AnyAgent bool
	// OldAgentCannot, if set, makes an attempt fail on an agent older than Since. Its text completes the message
	// "the agent's version can't ...".
	OldAgentCannot string
	// Attribute, if set, restricts the task to nodes that have registered this attribute as "true". The field
	// Without describes the other nodes.
	Attribute string
	Without   Phrase
	// Presumed means that a node offers the feature unless it has registered Attribute as "false".
	Presumed bool
}

// Phrase describes one node or many in the explanation of why a task waits. Detail follows both forms.
type Phrase struct{ One, Many, Detail string }

// Fields has an entry for each field that release 1.0.0 lacks, or that only some nodes offer. If several entries apply
// to a task, messages name the first. Applying the Raft log depends on Since and Attribute, so they must not change after
// a release: a new value of an existing field gets its own entry. test/fields compares the table with the releases.
var Fields = []Field{
	{Name: "image", Since: 8, Used: func(t *Task) bool { return t.Spec.Stored != StoredImage{} },
		OldAgentCannot: "run an image that is stored in the cluster (image)"},
	storedImageField("linux/amd64"),
	storedImageField("linux/arm64"),
	{Name: "image", Since: 10, Used: func(t *Task) bool { return t.Spec.Stored.NeedsHoles }, Attribute: AttributeHoles,
		Without: Phrase{One: "would fill the holes of its sparse files",
			Many:   "would fill the holes of its sparse files",
			Detail: " (keeping them needs an agent of the current version that could start containers directly)"}},
	{Name: "on_deadline", Since: 8, Used: func(t *Task) bool { return t.Spec.PauseAtDeadline },
		OldAgentCannot: "pause a sandbox (on_deadline)", Attribute: AttributePause,
		Without: Phrase{One: "can't pause a sandbox", Many: "can't pause a sandbox", Detail: " (that needs an agent of the current version that runs as root)"}},
	{Name: "secrets", Since: 9, Used: func(t *Task) bool { return t.Spec.Authority != "" || len(t.Spec.HeaderRules) > 0 },
		OldAgentCannot: "add a secret to a task's requests (secrets)", Attribute: AttributeHeaders,
		Without: Phrase{One: "can't add secrets to requests", Many: "can't add secrets to requests",
			Detail: " (that needs an agent of the current version that enforces allowlists, on a machine with the package ca-certificates)"}},
	{Name: "secrets", Since: 9, Used: func(t *Task) bool { return len(t.Spec.StoredSecrets) > 0 }, AnyAgent: true},
	{Name: "identity", Since: 10, Used: func(t *Task) bool { return len(t.Spec.Identities) > 0 },
		OldAgentCannot: "give a task identity tokens (identity)", Attribute: AttributeIdentity,
		Without: Phrase{One: "can't give tasks identity tokens", Many: "can't give tasks identity tokens",
			Detail: " (that needs an agent of the current version)"}},
	{Name: "datasets", Since: 10, Used: func(t *Task) bool { return len(t.Spec.Datasets) > 0 },
		OldAgentCannot: "mount a data set (datasets)", Attribute: AttributeDatasets,
		Without: Phrase{One: "can't mount data sets", Many: "can't mount data sets",
			Detail: " (that needs an agent of the current version)"}},
	{Name: "resources.gpus", Since: 10, Used: func(t *Task) bool { return t.Spec.Resources.GPUs > 0 },
		OldAgentCannot: "give a task GPUs (resources.gpus)", Attribute: AttributeGPUs,
		Without: Phrase{One: "has no GPUs", Many: "have no GPUs"}},
	// Nobody can submit such a task, but a quota on isolation also moves accepted tasks into gVisor.
	{Name: "resources.gpus", Since: 10, Attribute: attributeGVisorGPUs,
		Used:    func(t *Task) bool { return t.Spec.Resources.GPUs > 0 && t.Spec.Isolation == IsolationGVisor },
		Without: Phrase{One: "can't give GPUs to a task in gVisor", Many: "can't give GPUs to a task in gVisor"}},
	{Name: "allow_hosts", Since: 8, Used: func(t *Task) bool {
		return t.Spec.Network == NetworkHosts || len(t.Spec.AllowHosts) > 0 || t.Spec.HostsVersion > 0
	},
		OldAgentCannot: "limit a task to an egress allowlist (allow_hosts)", Attribute: AttributeHosts,
		Without: Phrase{One: "can't enforce an allowlist", Many: "can't enforce an allowlist", Detail: " (`ecsctl nodes ls` says why)"}},
	setuidField("", AttributeSetuid, " (allow_setuid needs an agent of the current version and, where gVisor is the default, a runsc with --allow-suid)"),
	setuidField(IsolationGVisor, AttributeGVisorSetuid, " in gVisor (allow_setuid needs a runsc that has --allow-suid and is installed with it; or run the task as root)"),
	// It is often a default, which must not keep a sandbox from any node. Task.SaveError tells if the agent cannot save.
	{Name: "save_every", Since: 9, Used: func(t *Task) bool { return t.Spec.SaveEvery != 0 }, AnyAgent: true},
	// The leader decides whether a kill fails a task, and every agent reports the kills.
	{Name: "allow_oom_kills", Since: 11, Used: func(t *Task) bool { return t.Spec.AllowOOMKills }, AnyAgent: true},
	// It is a default, which must not keep a sandbox from any node. Callers get a warning if the agent cannot save.
	{Name: "on_deadline", Since: 11, Used: func(t *Task) bool { return t.Spec.PauseByDefault },
		Clear: func(t *Task) { t.Spec.PauseByDefault = false }, AnyAgent: true},
	{Name: "auto_resume", Since: 8, Used: func(t *Task) bool { return t.Spec.AutoResume }, AnyAgent: true},
	{Name: "public_ports", Since: 8, Used: func(t *Task) bool { return len(t.Spec.PublicPorts) > 0 }, AnyAgent: true},
	{Name: "port_host", Since: 8, Used: func(t *Task) bool { return t.Spec.PortHost != "" }, AnyAgent: true},
	{Name: "timeouts.paused", Since: 8, Used: func(t *Task) bool { return t.Spec.Timeouts.Paused != 0 }, AnyAgent: true},
	{Name: "timeouts.idle", Since: 9, Used: func(t *Task) bool { return t.Spec.Timeouts.Idle != 0 },
		OldAgentCannot: "tell whether a sandbox is in use (timeouts.idle)", Attribute: AttributeIdleTimeout,
		Without: Phrase{One: "can't enforce an idle timeout", Many: "can't enforce an idle timeout", Detail: " (that needs an agent of the current version with ecs-helper)"}},
	{Name: "create_outputs", Since: 8, Used: func(t *Task) bool { return t.Spec.CreateOutputs },
		OldAgentCannot: "create the directories for a task's results (create_outputs)"},
	{Name: "resources.memory_reservation", Since: 8, Used: func(t *Task) bool { return t.Spec.Resources.MemoryReservation != 0 },
		AnyAgent: true}, // see Node.Reserves
	{Name: "resources.pids_reservation", Since: 8, Used: func(t *Task) bool { return t.Spec.Resources.PidsReservation != 0 },
		Clear: func(t *Task) { t.Spec.Resources.PidsReservation = 0 }, AnyAgent: true},
	{Name: "max_output", Since: 7, Used: func(t *Task) bool { return t.Spec.MaxOutput > MaxOutput },
		OldAgentCannot: "keep more than 64 MiB of an output stream (max_output)"},
	{Name: "max_outputs", Since: 7, Used: func(t *Task) bool { return t.Spec.OutputsLimit() < MaxOutputsBytes },
		OldAgentCannot: "limit the files that a task keeps to less than 64 MiB (max_outputs)"},
	// With an object store, a larger limit is the default. The task may not need it, so any agent may run the task.
	{Name: "max_outputs", Since: 7, Used: func(t *Task) bool { return t.Spec.MaxOutputs != 0 }, AnyAgent: true},
	// idle implies exec, and the entry for exec restricts the agents.
	{Name: "idle", Since: 7, Used: func(t *Task) bool { return t.Spec.Idle }, AnyAgent: true},
	{Name: "exec", Since: 7, Used: func(t *Task) bool { return t.Spec.Exec },
		OldAgentCannot: "run commands in a task's container (exec, idle)", Attribute: AttributeExec,
		Without: Phrase{One: "can't run commands in a task", Many: "can't run commands in a task",
			Detail: " (exec and idle need an agent of the current version with ecs-helper)"}},
	{Name: "pull", Since: 7, Used: func(t *Task) bool { return t.Spec.Pull != "" },
		OldAgentCannot: "follow a task's pull policy (pull)"},
	{Name: "files_tar", Since: 7, Used: func(t *Task) bool { return t.Spec.FilesTarSize > 0 || len(t.Spec.FilesTar) > 0 },
		OldAgentCannot: "unpack a tar of files that has links, empty directories, or more than a few small files (files_tar)"},
	// Replicas of earlier releases take these labels for missing, and so would not accept the same placements.
	{Name: "placement.constraints", Since: 10, Used: constrainsPoolOrArch, AnyAgent: true},
	{Name: "placement.constraints", Since: 6, Used: func(t *Task) bool { return len(t.Spec.Placement.Constraints) > 0 }, AnyAgent: true},
	{Name: "isolation", Since: 6, Used: func(t *Task) bool { return t.Spec.Isolation != "" },
		OldAgentCannot: "run a task in gVisor (isolation)", Attribute: AttributeGVisor,
		Without: Phrase{One: "has no gVisor", Many: "have no gVisor"}},
	{Name: "tty_size", Since: 5, Used: func(t *Task) bool { return t.Spec.TTYSize != TTYSize{} },
		Clear: func(t *Task) { t.Spec.TTYSize = TTYSize{} }, AnyAgent: true},
	{Name: "X-ECS-Attached", Since: 5, Used: func(t *Task) bool { return t.Spec.AwaitReader },
		Clear: func(t *Task) { t.Spec.AwaitReader = false }, AnyAgent: true},
	{Name: "timeouts.queue", Since: 10, Used: func(t *Task) bool { return t.Spec.AwaitMachine },
		Clear: func(t *Task) { t.Spec.AwaitMachine = false }, AnyAgent: true},
	{Name: "retention", Since: 11, Used: func(t *Task) bool { return t.Spec.RetentionAsked },
		Clear: func(t *Task) { t.Spec.RetentionAsked = false }, AnyAgent: true},
	{Name: "X-ECS-Awaited", Since: 11, Used: func(t *Task) bool { return t.Spec.Awaited },
		Clear: func(t *Task) { t.Spec.Awaited = false }, AnyAgent: true},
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
