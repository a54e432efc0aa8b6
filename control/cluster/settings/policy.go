package settings

import (
	"encoding/json"
	"errors"
	"net/netip"
	"time"

	"ecs/control/auth/identity"
	"ecs/control/codec"
	"ecs/control/limit"
	"ecs/control/webhook/target"
	"ecs/internal/daemon"
	"ecs/internal/portdomain"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Policy has the settings of the cluster that the API applies.
type Policy struct {
	Limits       limit.Limits     // the zero value is no limits
	Registries   codec.Registries // from which images may come
	Proxies      []netip.Prefix   // whose header X-Forwarded-For is trusted
	E2B          E2B
	WebhookGuard target.Guard
	AuditArgv    bool // audit records have command lines in clear text instead of hashed
	// OverbookMemory lets tasks reserve less memory than their limit.
	OverbookMemory bool
	Ports          Ports
	MaxKeyLife     time.Duration // of new and extended API keys; 0: no limit
	Identity       identity.Settings
	// MaxDefaultPauses is the size of the images.UnaskedRoom.
	MaxDefaultPauses daemon.Bytes
}

// Ports has the settings for the HTTP addresses of tasks' ports.
type Ports struct {
	Domain      portdomain.Domain
	AllowPublic bool // tasks may have ports that are reachable without a signed link
}

// e2bPids is higher than the default of a task, because E2B's clients can't choose it, and run compilers and browsers.
const e2bPids = 1024

// E2B describes the sandboxes that E2B's clients create. The fields have the form of those of a task.
type E2B struct {
	Image     string // the image of the template "base"
	Isolation string
	Memory    string
	CPUs      string // the limit

	CPUReservation    string
	MemoryReservation string // empty: all of Memory

	SaveEvery time.Duration // 0: running sandboxes are not saved

	CodeImage, CodeMemory string // of the template code-interpreter-v1

	HostLists bool // sandboxes get the network mode "hosts" instead of "egress" or "none"
	SudoUser  bool // sandboxes get E2B's user, sudo, and file calls with root's access
}

// DefaultE2B returns the default settings. The resources match the template "base" of E2B's hosted service.
func DefaultE2B() E2B {
	return E2B{Image: "python:3.13-slim", Isolation: api.IsolationDefault, Memory: "512MiB", CPUs: "2",
		CodeImage: "e2bdev/code-interpreter:latest", CodeMemory: "1GiB", SaveEvery: task.DefaultSaveEvery,
		CPUReservation: api.CPU(task.DefaultIdleMilliCPU).String()}
}

// ForCode returns the settings for the template code-interpreter-v1.
func (s E2B) ForCode() E2B {
	s.Image, s.Memory = s.CodeImage, s.CodeMemory
	memory, _ := api.ParseSize(s.Memory) // Request reports invalid sizes
	if reserved, _ := api.ParseSize(s.MemoryReservation); reserved > memory {
		s.MemoryReservation = ""
	}
	return s
}

// Request returns the task for a sandbox with these settings, or an error if that task is not valid.
func (s E2B) Request(image string, env []string, labels map[string]string) (codec.Request, error) {
	resources := map[string]any{"memory": s.Memory, "cpu": s.CPUReservation, "cpu_limit": s.CPUs, "pids": e2bPids}
	if s.MemoryReservation != "" {
		resources["memory_reservation"] = s.MemoryReservation
	}
	fields := map[string]any{"image": image, "idle": true, "isolation": s.Isolation, "resources": resources}
	if len(env) > 0 {
		fields["secret_env"] = env // users pass their API keys in this way
	}
	if len(labels) > 0 {
		fields["labels"] = labels
	}
	body, err := json.Marshal(fields)
	if err != nil {
		return codec.Request{}, err
	}
	req, err := codec.ParseTask(body)
	req.Spec.PauseByDefault = false                                                    // E2B's clients expect the end of a sandbox at its timeout.
	if invalid, ok := errors.AsType[*task.Error](err); ok && len(invalid.Faults) > 0 { // E2B's errors have only a message
		return req, &task.Error{Code: task.CodeInvalidTask, Message: invalid.Faults[0].Pointer + " " + invalid.Faults[0].Detail}
	}
	return req, err
}
