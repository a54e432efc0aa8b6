// Package api is the HTTP protocol of ECS: the JSON types, the error codes, the
// OpenAPI description and a client.
//
// It imports the standard library only, so that anyone can import it. Field
// names on the wire are snake_case, durations are Go-style strings ("90s"),
// sizes are strings with a unit ("128MiB") and CPU is a number of cores (0.25).
// OpenAPI returns openapi.yaml, which describes each field and its permitted values.
package api

import (
	_ "embed"
	"time"
)

// OpenAPI is the OpenAPI 3.1 description of every route, as YAML. The handlers
// are tested against it.
func OpenAPI() string { return openAPI }

//go:embed openapi.yaml
var openAPI string

// Headers that the service reads or sets.
const (
	HeaderCID            = "X-Correlation-ID"
	HeaderIdempotencyKey = "Idempotency-Key"
	HeaderLastEventID    = "Last-Event-ID"
	// HeaderTrace is the W3C trace context of the service's own span of a
	// request, where it exports traces.
	HeaderTrace = "Traceresponse"
	// HeaderTruncated names the streams that were cut and how many bytes the program
	// wrote: "stdout=52428800" or "stdout=1, stderr=2". For outputs it holds the number
	// of bytes that were kept.
	HeaderTruncated = "X-ECS-Truncated"
	// HeaderPartial, with the value "true", accepts the kept part of truncated output. It is a header because control
	// nodes of earlier releases refuse an unknown query parameter.
	HeaderPartial = "X-ECS-Partial"
	// HeaderGap names the first and the last byte that are missing of a truncated stream:
	// "1048576-2999999". What follows them is in the task, see Stream.Tail.
	HeaderGap = "X-ECS-Gap"
	// HeaderBytes, HeaderKept and HeaderSHA256 describe one stream: the number of bytes
	// written, the number kept, and the hash of the kept bytes in hex.
	HeaderBytes  = "X-ECS-Bytes"
	HeaderKept   = "X-ECS-Kept"
	HeaderSHA256 = "X-ECS-SHA256"
	// HeaderAttached, with the value "true", marks a client that wants all output of its task,
	// also what is not kept: the program waits while the client is behind. With a new task it
	// announces that the client attaches at once.
	HeaderAttached = "X-ECS-Attached"
	// HeaderAwaited, with the value "true", announces that the client waits for its new task in a further request. The
	// task then counts as a waiting call and not as a detached one; see SubmitOptions.Awaited.
	HeaderAwaited = "X-ECS-Awaited"
	// HeaderRepeatedAfter marks a request to start a command whose earlier try got no clear answer. Its value is the time
	// since that try began, such as "1.5s". After a pause or a move in that time, the command is not started again.
	HeaderRepeatedAfter = "X-ECS-Repeated-After"
	// HeaderWarning, in the response to a call into a sandbox, says that the sandbox's files cannot be saved, and why.
	HeaderWarning = "X-ECS-Warning"
	// HeaderWarningEvents, with the value "true", asks for ExecEvent.Warning. Earlier clients fail on such an event.
	HeaderWarningEvents = "X-ECS-Warning-Events"

	// HeaderNotice tells people what the space of a deleted task, batch, image or paused sandbox waits for,
	// and which schedules use a deleted secret or image.
	HeaderNotice = "X-ECS-Notice"
)

// States of a task, in order.
const (
	StatePending  = "pending"
	StateAssigned = "assigned"
	StateRunning  = "running"
	StateFinished = "finished"
)

// Outcomes of a task or an attempt. The list is closed.
const (
	OutcomeExited           = "exited"
	OutcomeTimedOut         = "timed_out"
	OutcomeOOMKilled        = "oom_killed"
	OutcomeCancelled        = "cancelled"
	OutcomeImageNotFound    = "image_not_found"
	OutcomeImageDenied      = "image_denied"
	OutcomeImageUnavailable = "image_unavailable"
	OutcomeImageInvalid     = "image_invalid"
	OutcomePullTimedOut     = "pull_timed_out"
	OutcomeStartFailed      = "start_failed"
	OutcomeQueueExpired     = "queue_expired"
	OutcomeDeadlineExceeded = "deadline_exceeded"
	OutcomeInterrupted      = "interrupted"
	OutcomeNodeLost         = "node_lost"
)

// ExceededDisk is the value of Task.Exceeded.
const ExceededDisk = "disk"

// The streams of a task.
const (
	Stdout = "stdout"
	Stderr = "stderr"
	// OutputsTar is the value of LostOutput.Stream for the tar of a task's outputs.
	OutputsTar = "outputs"
)

// Limits on requests.
const (
	MaxBodyV1 = 5 << 10
	MaxBodyV2 = 256 << 10
	// MaxBodyWarm limits the body of a prewarm request.
	MaxBodyWarm = 8 << 10
	// MaxWait is the longest time that a request may ask to wait.
	MaxWait = time.Hour
	// DefaultWait applies to ?wait without a value.
	DefaultWait = 60 * time.Second
	// DefaultInline is how much of each stream the answer to a waiting call holds.
	DefaultInline = 1 << 20
	MaxInline     = 64 << 20
	DefaultList   = 100
	MaxList       = 1000
	// MaxOutputs is the maximum size of the tar of a task's outputs in a cluster without an object store.
	MaxOutputs = 64 << 20
	MaxKey     = 255 // bytes of an idempotency key
)
