package lifecycle

import (
	"errors"
	"net/http"
	"time"

	"ecs/control/api/e2b"
	"ecs/control/api/e2b/templates"
	"ecs/control/sandbox"
	"ecs/internal/task"
)

// launchError is like startError, for a new sandbox. It keeps clients from retrying if a retry could create a second sandbox.
func (h *Resource) launchError(t *task.Task, err error) error {
	if failed, ok := errors.AsType[*sandbox.StartError](err); ok && failed.Repeatable {
		return h.startError(t, err)
	}
	return e2b.Final(h.startError(t, err))
}

// finalIfUnknown marks the error of a submission as not retryable if the task may have been accepted.
func finalIfUnknown(err error) error {
	if errors.Is(err, &task.Error{Code: task.CodeUnknown}) {
		return e2b.Final(err)
	}
	return err
}

// startError gives a *sandbox.StartError the status and the message that clients need. It returns other errors unchanged.
func (h *Resource) startError(t *task.Task, err error) error {
	failed, ok := errors.AsType[*sandbox.StartError](err)
	if !ok {
		return err
	}
	e := &e2b.Error{Status: http.StatusServiceUnavailable, RetryAfter: time.Second}
	switch failed.Cause {
	case sandbox.ClusterFull:
		e.Message = "the cluster is full, so kill a sandbox, try again later, or ask its operator for more machines or smaller reservations"
	case sandbox.NoMachineYet:
		e.Message = "the cluster is full, and no new machine is ready yet, so try again later"
	case sandbox.NoSuitableNode:
		e.Message = "no node of the cluster has what this sandbox needs, so ask its operator"
	case sandbox.NodeFailed:
		e.Message = "the cluster has failed to start the sandbox, so try again"
	case sandbox.SourceDown:
		e.Message = "the image of the sandbox cannot be fetched at the moment, so try again later"
	case sandbox.CeilingReached:
		e.Status, e.Message = http.StatusTooManyRequests, "your key has reached a quota, so kill a sandbox or try again later"
	case sandbox.NoImage:
		if e = templates.NotFound(t.Spec.Image, ", and no such image can be pulled"); t.Spec.Image == h.Policy().E2B.CodeImage {
			e = templates.NotFound(templates.Code, ", and the image of the setting e2b_code_image cannot be pulled; name any image with Python instead")
		}
	case sandbox.Ended:
		e = e2b.Invalid("the sandbox of the image %s could not be started", t.Spec.Image)
	case sandbox.NotReady:
		e = e2b.Invalid("the sandbox of the template %s has not become ready", templates.ID(t.Spec.Image))
	case sandbox.NotReadyAgain: // without the word "sandbox", because the output may say that something was not found; see below
		e = e2b.Invalid("the template %s has not become ready", templates.ID(t.Spec.Image))
	case sandbox.SlowStart:
		e = tooSlow(": its image may be large; `ecsctl images warm` pulls it in advance")
	case sandbox.SlowResume:
		e = tooSlow(", perhaps because its files are large; connect again to wait for it")
	case sandbox.StillPaused: // without the word "sandbox", or OpenAI's SDK would take a missing layer for a missing sandbox
		e = &e2b.Error{Status: http.StatusInternalServerError, Message: "it is still paused"}
	}
	if failed.Detail != "" {
		e.Message += ": " + failed.Detail
	}
	if failed.WaitedLong {
		// The SDK allows 60 s for all its tries together. This long Retry-After keeps it from starting another try, which
		// would end in a timeout and hide this message from its user.
		e.RetryAfter = 10 * time.Second
	}
	return e
}

func tooSlow(advice string) *e2b.Error {
	return &e2b.Error{Status: http.StatusInternalServerError, Message: "the sandbox has not started within " + sandbox.StartWithin.String() + advice}
}
