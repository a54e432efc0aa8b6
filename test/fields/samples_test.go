// Package fields follows every field of a task from the caller to the agent and back, and compares the
// table task.Fields with the releases. A new field changes only this file of the package.
package fields

import (
	"strings"
	"time"

	"ecs/proto/api"
)

const samplesFile = "test/fields/samples_test.go"

// samples returns valid requests that together set every field. There are several, because some fields
// exclude each other. Values are written as the answer shows them, and differ from the defaults.
func samples() []api.TaskRequest {
	const second = api.Duration(time.Second)
	return []api.TaskRequest{
		{
			Image: "busybox:1", Pull: api.PullAlways, Command: []string{"date"}, Entrypoint: []string{"env"},
			Env: []string{"A=1"}, SecretEnv: []string{"B=2"}, Secrets: []string{"C=stored"},
			Identity: []string{"vault=https://vault.example.com"}, Workdir: "/tmp", User: "nobody", StopSignal: "SIGINT",
			Stdin: new(api.NewContent([]byte("input"))), Exec: true, AwaitFiles: true,
			Files:   []api.File{{Path: "/in", Mode: "0600", Content: api.NewContent([]byte("file"))}},
			Outputs: []string{"/out"}, CreateOutputs: true, MaxOutputs: 2 << 20, MaxOutput: 3 << 20,
			Resources: api.Resources{CPU: 500, CPULimit: 2000, Memory: 512 << 20, MemoryReservation: 128 << 20, Pids: 99, Shm: 4 << 20, Disk: 5 << 20},
			Ulimits:   []string{"nofile=100:200"}, Capabilities: api.CapabilitiesDocker, CapAdd: []string{"KILL"}, AllowSetuid: true,
			AllowOOMKills: true, Network: "egress", Isolation: api.IsolationGVisor,
			Timeouts:  api.Timeouts{Queue: 21 * second, Pull: 22 * second, Run: 23 * second, Total: 24 * second, Grace: new(25 * second)},
			Retry:     api.Retry{Infrastructure: new(5), Program: 2, OnExitCodes: []int{7}, Backoff: 26 * second},
			Placement: api.Placement{Zones: []string{"z"}, Spread: "pack", Constraints: []string{"disk!=hdd"}},
			Lease:     27 * second, Retention: 28 * second, Priority: 9, Labels: map[string]string{"a": "b"},
			RegistryAuth: &api.RegistryAuth{Username: "ann", Password: "secret", Email: "ann@example.com"},
		},
		{Image: "busybox:1", TTY: true, TTYSize: &api.TerminalSize{Rows: 50, Cols: 100}, Delivery: "at_most_once", FilesDigest: "digest"},
		{Image: "busybox:1", OpenStdin: true, FilesTar: new(api.NewContent([]byte("tar"))), MaxInline: new(api.Size(10))},
		{Image: "busybox:1", Idle: true, OnDeadline: api.OnDeadlinePause, AutoResume: true, Timeouts: api.Timeouts{Paused: 29 * second}},
		{Image: "busybox:1", Idle: true, SaveEvery: new(37 * second), PublicPorts: []int{8000}, PortHost: "localhost:${PORT}"},
		{Image: "busybox:1", Idle: true, Timeouts: api.Timeouts{Idle: 31 * second}},
		{Image: "busybox:1", Datasets: []string{"ref:/ref"}, Resources: api.Resources{GPUs: 2}},
		{Image: "busybox:1", Network: "hosts", AllowHosts: []string{"*.example.com:22"}},
		{Image: "busybox:1", Idle: true, Webhook: &api.Webhook{URL: "https://example.com/hook", Secret: "whsec_" + strings.Repeat("abcd", 8)}},
	}
}

// Each field of task.Spec is in one of these two lists.
var (
	// inShape are fixed when a container starts, so a warm container suits only tasks that agree in them.
	inShape = strings.Fields(`Image Stored.Digest Stored.Saved Network Isolation CapAdd DefaultCaps AllowSetuid Idle Ulimits.Name Ulimits.Soft Ulimits.Hard
		Resources.MilliCPU Resources.MilliCPULimit Resources.Memory Resources.Pids Resources.Shm Resources.Disk
		Resources.GPUs Datasets.Name Datasets.Path`)
	// notInShape take effect later, or outside the container.
	notInShape = strings.Fields(`Stored.Platform Stored.NeedsHoles Pull Command Entrypoint Env Workdir User StopSignal Exec
		PauseAtDeadline PauseByDefault AutoResume Timeouts.Paused PublicPorts PortHost AllowHosts HostsVersion
		Resources.MemoryReservation Resources.PidsReservation SaveEvery
		Timeouts.Queue Timeouts.Pull Timeouts.Run Timeouts.Total Timeouts.Grace Timeouts.Idle
		InfrastructureRetries ProgramRetries RetryExitCodes RetryBackoff Delivery Lease Priority Labels Retention RetentionAsked Awaited
		Placement.Zones Placement.Spread Placement.Constraints.Label Placement.Constraints.Values Placement.Constraints.Not
		StoredSecrets.Variable StoredSecrets.Name StoredSecrets.Hosts HeaderRules.Host HeaderRules.Header HeaderRules.Secrets HeaderRules.Sealed Authority
		Identities.Name Identities.Audience Identities.HasDefault Identities.TokenURL Identities.HeadersOnly
		Secrets SecretEnvNames HasAuth Stdin StdinSize OpenStdin TTY TTYSize.Rows TTYSize.Cols
		Files.Path Files.Mode Files.Content Files.Size FilesTar FilesTarSize AwaitFiles
		AwaitReader AwaitMachine MaxOutput MaxOutputs Outputs CreateOutputs AllowOOMKills`)
)

// notParsed are the fields of task.Spec that a control node sets itself.
var notParsed = strings.Fields("Stored.Digest Stored.Platform Stored.Saved Secrets SecretEnvNames HasAuth AwaitReader Resources.PidsReservation HostsVersion " +
	"Awaited AwaitMachine Stored.NeedsHoles StoredSecrets.Hosts " +
	"Identities.HasDefault Identities.TokenURL Identities.HeadersOnly " +
	"HeaderRules.Host HeaderRules.Header HeaderRules.Secrets HeaderRules.Sealed Authority")

// notAnswered are the members of a request that the answer deliberately does not repeat.
var notAnswered = strings.Fields("secret_env stdin files.content files_tar files_digest registry_auth webhook tty_size max_inline")

// commandLines are arguments of `ecsctl run` that together send the values of the samples.
var commandLines = []string{
	`--pull always --entrypoint env --env A=1 --secret-env B=2 --secret C=stored --workdir /tmp --user nobody
		--identity vault=https://vault.example.com
		--stop-signal SIGINT --exec --file tree:/in --output /out --create-outputs --max-outputs 2MiB --max-output 3MiB
		--cpu-reservation 0.5 --cpus 2 --memory 512MiB --memory-reservation 128MiB --pids-limit 99 --shm-size 4MiB --disk 5MiB
		--ulimit nofile=100:200 --cap-add default,KILL --allow-setuid --allow-oom-kills --network egress --isolation gvisor
		--queue-timeout 21s --pull-timeout 22s --timeout 23s --total-timeout 24s --stop-timeout 25s
		--retry 5 --retry-program 2 --retry-on 7 --backoff 26s --zone z --spread pack --constraint disk!=hdd
		--lease 27s --retention 28s --priority 9 --label a=b --registry-user ann
		busybox:1 date`,
	// --detach implies --exec, which would hide a fault of that flag.
	`--detach --exec=false --tty --interactive --at-most-once --key k --file small-file:/in
		--dataset ref:/ref --gpus 2 busybox:1`,
	`--detach --idle --on-deadline pause --auto-resume --paused-timeout 29s --save-every 37s --idle-timeout 31s
		--public-port 8000 --port-host localhost:${PORT} --allow-host *.example.com:22 --webhook https://example.com/hook
		busybox:1`,
}

// commandVariables are the environment of commandLines.
var commandVariables = []string{"ECS_REGISTRY_PASSWORD=secret", "ECS_WEBHOOK_SECRET=whsec_" + strings.Repeat("abcd", 8)}

// computed are the members whose value ecsctl computes, so that no flag can give them that of a sample.
var computed = strings.Fields("files_tar files_digest")

// noFlag are the members of a request that no flag of `ecsctl run` sets.
var noFlag = []exception{
	{"stdin.data stdin.encoding", "--interactive streams the input, which has no limit on its size"},
	{"files.path files.mode files.content.data files.content.encoding", "--file sends a tar, which keeps times and links"},
	{"tty_size.rows tty_size.cols", "ecsctl sends the size of its own terminal"},
	{"max_inline", "ecsctl streams the output instead of reading it from the answer"},
	{"registry_auth.email", "a registry needs only the user and the password"},
}

// noOption are the members of a request that no option of the Python client is passed on as.
var noOption = []exception{
	{"image command", "they are positional arguments"},
	{"files_tar.data files_tar.encoding await_files files_digest", "the client computes them from the option files"},
	{"files.path files.mode files.content.data files.content.encoding", "the option files sends a tar"},
	{"open_stdin tty tty_size.rows tty_size.cols", "the client cannot attach to a task; commands in a sandbox have these options"},
	{"max_inline", "the client fetches the output that the answer lacks"},
	{"registry_auth.email", "a registry needs only the user and the password"},
}

// bounded are the texts and lists in task.Spec that state.Size leaves out, because they cannot be large.
var bounded = []exception{
	{"Pull Network Isolation Delivery Placement.Spread StopSignal", "each is one of a few words"},
	{"Ulimits.Name Ulimits.Soft Ulimits.Hard", "there are eight names, and each occurs at most once"},
	{"Stored.Digest Stored.Platform", "a control node sets them to a hash and to one of task.Platforms"},
}

// notAudited are the fields of a parsed request, codec.Request, that leave no trace in the audit record of a submission.
var notAudited = []exception{
	{`Spec.Env Spec.Stdin Spec.Files.Content Spec.FilesTar Spec.Secrets Spec.HeaderRules.Sealed HeaderRules.Texts
		Secrets.Env Secrets.Stdin Secrets.Files Secrets.FilesTar Secrets.Auth.Username Secrets.Auth.Password Secrets.Auth.Email
		Webhook.URL Webhook.Key`,
		"they may contain secrets"},
	{`Spec.Identities.Name Spec.Identities.HasDefault Spec.Identities.TokenURL Spec.Identities.HeadersOnly`,
		"only the audience says who accepts a token"},
	{`DeclinesGVisor`, "the record has the isolation that the task gets"},
	{`Spec.Workdir Spec.StopSignal Spec.SecretEnvNames Spec.StoredSecrets.Variable Spec.StdinSize Spec.OpenStdin Spec.TTY
		Spec.TTYSize.Rows Spec.TTYSize.Cols Spec.Files.Path Spec.Files.Mode Spec.Files.Size Spec.FilesTarSize Spec.AwaitFiles
		Spec.AwaitReader Spec.Outputs Spec.CreateOutputs Spec.PortHost Spec.Datasets.Path`,
		"they matter only inside the task's own container"},
	{`Spec.Resources.MilliCPU Spec.Resources.MilliCPULimit Spec.Resources.Memory Spec.Resources.MemoryReservation
		Spec.Resources.Pids Spec.Resources.PidsReservation Spec.Resources.Shm Spec.Resources.Disk Spec.Resources.GPUs
		Spec.Ulimits.Name Spec.Ulimits.Soft Spec.Ulimits.Hard Spec.MaxOutput Spec.MaxOutputs MaxInline`,
		"they are amounts, which give access to nothing"},
	{`Spec.Timeouts.Queue Spec.Timeouts.Pull Spec.Timeouts.Run Spec.Timeouts.Total Spec.Timeouts.Grace Spec.Timeouts.Paused
		Spec.Timeouts.Idle Spec.InfrastructureRetries Spec.ProgramRetries Spec.RetryExitCodes Spec.RetryBackoff Spec.Delivery
		Spec.Lease Spec.Priority Spec.Retention Spec.PauseAtDeadline Spec.AutoResume Spec.SaveEvery DefaultSaveEvery
		Spec.PauseByDefault Spec.RetentionAsked Spec.Awaited Spec.AwaitMachine Spec.Placement.Zones Spec.Placement.Spread
		Spec.Placement.Constraints.Label Spec.Placement.Constraints.Values Spec.Placement.Constraints.Not`,
		"they say when, where and how long a task runs, and not what it may do"},
	{"Spec.Pull Spec.HasAuth Spec.Stored.Digest Spec.Stored.Platform Spec.Stored.Saved Spec.Stored.NeedsHoles",
		"the record names the image as the caller did, and not how a node gets it"},
	{`Spec.StoredSecrets.Hosts Spec.HeaderRules.Host Spec.HeaderRules.Header Spec.Authority Spec.HostsVersion
		HeaderRules.Host HeaderRules.Header HeaderRules.Keep`,
		"the record names the secrets that a task uses, and the hosts that it may reach"},
	{"Spec.Labels", "they only help the owner to find the task"},
	{"Spec.AllowOOMKills", "it changes only the task's outcome"},
	{"API", "the record has the path of the request"},
}
