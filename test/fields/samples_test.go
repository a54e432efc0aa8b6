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
			Env: []string{"A=1"}, SecretEnv: []string{"B=2"}, Secrets: []string{"C=stored"}, Workdir: "/tmp", User: "nobody", StopSignal: "SIGINT",
			Stdin: new(api.NewContent([]byte("input"))), Exec: true, AwaitFiles: true,
			Files:   []api.File{{Path: "/in", Mode: "0600", Content: api.NewContent([]byte("file"))}},
			Outputs: []string{"/out"}, CreateOutputs: true, MaxOutputs: 2 << 20, MaxOutput: 3 << 20,
			Resources: api.Resources{CPU: 500, CPULimit: 2000, Memory: 512 << 20, MemoryReservation: 128 << 20, Pids: 99, Shm: 4 << 20, Disk: 5 << 20},
			Ulimits:   []string{"nofile=100:200"}, Capabilities: api.CapabilitiesDocker, CapAdd: []string{"KILL"}, AllowSetuid: true,
			Network: "egress", Isolation: api.IsolationGVisor,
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
		{Image: "busybox:1", Network: "hosts", AllowHosts: []string{"*.example.com:22"}},
		{Image: "busybox:1", Idle: true, Webhook: &api.Webhook{URL: "https://example.com/hook", Secret: "whsec_" + strings.Repeat("abcd", 8)}},
	}
}

// Each field of task.Spec is in one of these two lists.
var (
	// inShape are fixed when a container starts, so a warm container suits only tasks that agree in them.
	inShape = strings.Fields(`Image Stored.Digest Stored.Saved Network Isolation CapAdd DefaultCaps AllowSetuid Idle Ulimits.Name Ulimits.Soft Ulimits.Hard
		Resources.MilliCPU Resources.MilliCPULimit Resources.Memory Resources.Pids Resources.Shm Resources.Disk`)
	// notInShape take effect later, or outside the container.
	notInShape = strings.Fields(`Stored.Platform Pull Command Entrypoint Env Workdir User StopSignal Exec
		PauseAtDeadline AutoResume Timeouts.Paused PublicPorts PortHost AllowHosts HostsVersion
		Resources.MemoryReservation Resources.PidsReservation SaveEvery
		Timeouts.Queue Timeouts.Pull Timeouts.Run Timeouts.Total Timeouts.Grace Timeouts.Idle
		InfrastructureRetries ProgramRetries RetryExitCodes RetryBackoff Delivery Lease Priority Labels Retention
		Placement.Zones Placement.Spread Placement.Constraints.Label Placement.Constraints.Values Placement.Constraints.Not
		StoredSecrets.Variable StoredSecrets.Name StoredSecrets.Hosts HeaderRules.Host HeaderRules.Header HeaderRules.Secrets HeaderRules.Sealed Authority
		Secrets SecretEnvNames HasAuth Stdin StdinSize OpenStdin TTY TTYSize.Rows TTYSize.Cols
		Files.Path Files.Mode Files.Content Files.Size FilesTar FilesTarSize AwaitFiles
		AwaitReader MaxOutput MaxOutputs Outputs CreateOutputs`)
)

// notParsed are the fields of task.Spec that a control node sets itself.
var notParsed = strings.Fields("Stored.Digest Stored.Platform Stored.Saved Secrets SecretEnvNames HasAuth AwaitReader Resources.PidsReservation HostsVersion " +
	"StoredSecrets.Hosts HeaderRules.Host HeaderRules.Header HeaderRules.Secrets HeaderRules.Sealed Authority")

// notAnswered are the members of a request that the answer deliberately does not repeat.
var notAnswered = strings.Fields("secret_env stdin files.content files_tar files_digest registry_auth webhook tty_size max_inline")
