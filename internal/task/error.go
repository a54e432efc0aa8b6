package task

import "strings"

// Code is the kind of refusal of an Error, for clients to decide on. Its meaning never
// changes.
type Code string

// The refusals.
const (
	CodeBadRequest    Code = "bad_request"   // the body could not be parsed
	CodeInvalidTask   Code = "invalid_task"  // one or more fields are wrong, see Faults
	CodeImageRef      Code = "image_ref"     // the image reference is not a canonical one
	CodeTooLarge      Code = "too_large"     // body, argument or environment exceeds its limit
	CodeUnschedulable Code = "unschedulable" // no node of the cluster has enough resources for it
	CodeForbidden     Code = "forbidden"     // a ceiling or the allowed registries forbid it
	CodeKeyConflict   Code = "key_conflict"  // same idempotency key, another body
	CodeNotFound      Code = "not_found"
	CodeQueueFull     Code = "queue_full" // retry later
	CodeNoLeader      Code = "no_leader"  // nothing was changed; retry
	CodeUnknown       Code = "outcome_unknown"
	CodeStale         Code = "stale" // refers to an older attempt, epoch or term
	CodeOutputLost    Code = "output_lost"
	CodeMembership    Code = "membership_refused" // the node can't join or leave safely
	CodeQuota         Code = "quota_exceeded"     // the owner's quota is used up; retry later
	CodeLastAdmin     Code = "last_admin_key"     // the only key that may create keys
	CodeTooMany       Code = "too_many"           // the maximum number of these is stored
	CodeToken         Code = "token_refused"      // join token: unknown, used, expired, or for another role
	CodeUpgrade       Code = "upgrade_pending"    // needs rules that are not in use, or that a control node does not know
	CodeBusy          Code = "busy"               // this node has too much to do; retry later or elsewhere
	CodeRotation      Code = "rotation_refused"   // the gossip key can't be rotated now, for example during another rotation

	CodeNothingToRetry Code = "nothing_to_retry" // the batch has not finished, or has no unsuccessful item
	CodeNoRoom         Code = "no_room"          // too many results, batches or waiting webhooks are stored; retry later
	CodeScheduleExists Code = "schedule_exists"  // another key has a schedule of that name
	CodeNotRunning     Code = "not_running"      // the task has finished or is being stopped

	CodeNoStore       Code = "no_object_store"
	CodeStoreFails    Code = "store_fails"
	CodeNoImage       Code = "no_image"       // the owner has no stored image of that name
	CodeNoSecret      Code = "no_secret"      // the owner has no stored secret of that name, or it cannot be used in that way
	CodeInvalidImage  Code = "invalid_image"  // a layer or a configuration is damaged, or is for another platform
	CodeLayersMissing Code = "layers_missing" // the owner has not stored all layers of an image
	CodeCannotCommit  Code = "cannot_commit"  // the agent cannot save the files of the task
	CodePaused        Code = "paused"         // the sandbox has to be resumed first
	CodeNotIdle       Code = "not_idle"       // the task has a program, so it cannot be paused or forked
)

// Fault is one error in a request.
type Fault struct {
	Pointer string // JSON pointer (RFC 6901) to the member
	Detail  string // what is wrong and what is expected
	Code    Code   // empty: CodeInvalidTask
}

// Error is a refusal that a caller can act on.
type Error struct {
	Code    Code
	Message string
	Faults  []Fault
	Task    ID // the task or batch that the refusal is about, or empty
}

// Error returns the message, followed by the faults.
func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString(e.Message)
	for i, f := range e.Faults {
		if i == 0 {
			b.WriteString(": ")
		} else {
			b.WriteString("; ")
		}
		b.WriteString(f.Pointer)
		b.WriteString(" ")
		b.WriteString(f.Detail)
	}
	return b.String()
}

// Is matches another *Error of the same Code, so that errors.Is(err,
// &Error{Code: CodeStale}) works.
func (e *Error) Is(target error) bool {
	other, ok := target.(*Error)
	return ok && other.Code == e.Code
}
