package api

import "net/http"

// Code is the kind of error of a Problem, for programs to decide on. Its meaning never
// changes.
type Code string

// The codes of refused or failed requests. A v1 answer may also have a task's outcome as
// its code.
const (
	CodeBadRequest    Code = "bad_request"
	CodeInvalidTask   Code = "invalid_task"
	CodeImageRef      Code = "image_ref"
	CodeUnauthorized  Code = "unauthorized"
	CodeForbidden     Code = "forbidden"
	CodeRateLimited   Code = "rate_limited"
	CodeQuota         Code = "quota_exceeded"
	CodeLastAdmin     Code = "last_admin_key"
	CodeTooMany       Code = "too_many"
	CodeToken         Code = "token_refused"
	CodeNoAuthority   Code = "no_authority"
	CodeNotFound      Code = "not_found"
	CodeNoOutputs     Code = "no_outputs"
	CodeNotFinished   Code = "not_finished"
	CodeNotAllowed    Code = "method_not_allowed"
	CodeKeyConflict   Code = "key_conflict"
	CodeStale         Code = "stale"
	CodeOutputLost    Code = "output_lost"
	CodeMembership    Code = "membership_refused"
	CodeRotation      Code = "rotation_refused"
	CodeStoreFails    Code = "store_fails"
	CodeUpgrade       Code = "upgrade_pending"
	CodeTooLarge      Code = "too_large"
	CodeTooSlow       Code = "too_slow"
	CodeMediaType     Code = "unsupported_encoding"
	CodeRange         Code = "range_not_satisfiable"
	CodeUnschedulable Code = "unschedulable"
	CodeInternal      Code = "internal"
	CodeNotYet        Code = "not_yet"
	CodeQueueFull     Code = "queue_full"
	CodeBusy          Code = "busy"
	CodeUnreachable   Code = "unreachable"
	CodeNotReady      Code = "not_ready"
	CodeNoLeader      Code = "no_leader"
	CodeUnknown       Code = "outcome_unknown"

	CodeNothingToRetry Code = "nothing_to_retry"
	CodeScheduleExists Code = "schedule_exists"
	CodeNoRoom         Code = "no_room"

	CodeNotRunning       Code = "not_running"
	CodeNoExec           Code = "no_exec"
	CodeNoHostList       Code = "no_host_list"
	CodeNoProgram        Code = "no_program"
	CodeNotExecutable    Code = "not_executable"
	CodeNoPath           Code = "no_path"
	CodePermissionDenied Code = "permission_denied"
	CodeNoSpace          Code = "no_space"
	CodePortClosed       Code = "port_closed"

	CodeNoStore       Code = "no_object_store"
	CodeNoImage       Code = "no_image"
	CodeNoSecret      Code = "no_secret"
	CodeInvalidImage  Code = "invalid_image"
	CodeLayersMissing Code = "layers_missing"
	CodeCannotCommit  Code = "cannot_commit"
	CodeInputClosed   Code = "input_closed"

	CodePaused     Code = "paused"
	CodeRestarted  Code = "restarted"
	CodeRolledBack Code = "rolled_back"
	CodeNotIdle    Code = "not_idle"

	CodeNoPortDomain Code = "no_port_domain"
	CodeStartCommand Code = "start_command_failed"

	CodeFileCallsBusy     Code = "file_calls_busy"
	CodeInputUnread       Code = "input_unread"
	CodeCallIncomplete    Code = "call_incomplete"
	CodeInterpreterFailed Code = "interpreter_failed"
	CodeReaderReplaced    Code = "reader_replaced"
	CodeStoreUnavailable  Code = "store_unavailable"

	// CodeOutputTruncated refuses output of which only a part is kept; see HeaderPartial.
	CodeOutputTruncated Code = "output_truncated"
)

// CodeInfo describes a code and its HTTP status.
type CodeInfo struct {
	Code   Code
	Status int
	Title  string
	// Retry: the same request may succeed later, unchanged. The answer carries
	// Retry-After.
	Retry   bool
	Meaning string
}

// Codes returns every code, for the handlers and the documentation. It is the only place
// where a code gets its status.
func Codes() []CodeInfo {
	return []CodeInfo{
		{CodeBadRequest, http.StatusBadRequest, "The request cannot be read", false,
			"The body is not one JSON document, or a header or query parameter is wrong."},
		{CodeInvalidTask, http.StatusBadRequest, "The body is not valid", false,
			"One or more fields of the body are wrong. The field errors names each of them with a JSON pointer."},
		{CodeImageRef, http.StatusBadRequest, "The image reference is not valid", false,
			"The image must be named by repository and tag or digest, never by an id."},
		{CodeUnauthorized, http.StatusUnauthorized, "A key and its secret are needed", false,
			"The request has no key and secret (HTTP Basic authentication), or they are not valid; the detail says which."},
		{CodeForbidden, http.StatusForbidden, "This key may not do that", false,
			"The key is valid, but its role, a quota or the allowed registries forbid the request; the detail says which."},
		{CodeRateLimited, http.StatusTooManyRequests, "A limit is reached", true,
			"The API key or the caller's IP address has sent too many requests, or has too many requests in progress. The field limit names the limit."},
		{CodeQuota, http.StatusTooManyRequests, "The key's share of the queue is used up", true,
			"The key already has the maximum number of tasks waiting for a node; the task was not accepted."},
		{CodeNoRoom, http.StatusTooManyRequests, "No more of these can be stored now", true,
			"The results that must stay for their retention, the batches or the undelivered webhook calls have reached their limit. " +
				"Nothing was accepted. The detail says what to do."},
		{CodeLastAdmin, http.StatusConflict, "It is the last admin key", false,
			"Without an admin key, no one could create keys. Create another admin key first."},
		{CodeTooMany, http.StatusConflict, "A limit is reached", false,
			"The cluster limits how many objects of a kind it stores, such as keys or images, and how many commands and calls a task has. Remove some of those objects, or end some commands or calls, and try again."},
		{CodeToken, http.StatusForbidden, "The join token is refused", false,
			"The token is unknown, used, expired, or for a node with another role. Create a new token with ecsctl ca token."},
		{CodeNoAuthority, http.StatusServiceUnavailable, "This node can't sign certificates", true,
			"This control node does not have the key of the cluster's CA (--ca-key). Send the request to a control node that has that key."},
		{CodeNotFound, http.StatusNotFound, "Not found", false,
			"The task, batch or other object that the request names does not exist, or belongs to another owner."},
		{CodeNoOutputs, http.StatusNotFound, "The task has no outputs", false,
			"The task requested no output files, or its program never ran."},
		{CodeNotFinished, http.StatusConflict, "The task has not finished", false,
			"The request works only once the task has finished. Wait for the task with GET /v2/tasks/{id}?wait."},
		{CodeNotRunning, http.StatusConflict, "The task does not run any more", false,
			"Commands, files and ports exist only while the task runs. The detail says how the task ended, for example that its machine was lost."},
		{CodeNoHostList, http.StatusConflict, "The task has no allowlist", false,
			"The networks `none` and `egress` cannot be changed. Submit the task with `allow_hosts`, which may be empty."},
		{CodeNoExec, http.StatusConflict, "The task takes no commands", false,
			"The task was submitted without exec or idle, or the process that runs commands in its container no longer works; the detail says which."},
		{CodeNoProgram, http.StatusUnprocessableEntity, "The command's program does not exist", false,
			"The container has no such file, and no program of that name in the directories of PATH. Nothing was started."},
		{CodeNotExecutable, http.StatusUnprocessableEntity, "The command's program cannot be executed", false,
			"The file exists, but the user may not execute it, or the file is not a program. Nothing was started."},
		{CodeInputClosed, http.StatusConflict, "The command takes no more input", false,
			"The command was started without open_stdin, its input was closed, or the command has ended."},
		{CodeNoPath, http.StatusNotFound, "No such file or directory", false,
			"The task runs, but the path does not exist in its container."},
		{CodePermissionDenied, http.StatusConflict, "The user in the container may not do that", false,
			"The file's permissions or a read-only file system forbid the operation. Name another user, or another path."},
		{CodeNoSpace, http.StatusInsufficientStorage, "The container has no space for the file", false,
			"The container's file system is full, and a part of the file may have been written. Remove files, or give the task more disk."},
		{CodePortClosed, http.StatusConflict, "Nothing listens at the port", false,
			"No program in the container accepts connections at that port of its loopback address."},
		{CodeNoStore, http.StatusConflict, "The cluster has no object store", false,
			"Images, and the results of very large batches, are kept in the object store. An admin can add one with ecsctl cluster set object_store=URL."},
		{CodeNoImage, http.StatusNotFound, "There is no such stored image", false,
			"The image's name begins with ecs.internal/, and the caller's team or key has stored no image of that name. Nothing was accepted."},
		{CodeNoSecret, http.StatusNotFound, "A stored secret cannot be used", false,
			"The task names a secret that the caller's team or key has not stored, or that cannot be used in that way. Nothing was changed."},
		{CodeInvalidImage, http.StatusUnprocessableEntity, "The image cannot be stored", false,
			"A layer or the configuration is damaged or does not match its digest, or no node has the image's platform."},
		{CodeLayersMissing, http.StatusConflict, "Layers of the image are missing", false,
			"Send the layers that POST /v2/images/plan names, and then store the image again."},
		{CodeCannotCommit, http.StatusConflict, "The task's files cannot be saved", false,
			"The task's agent cannot save files, or one of the files cannot be part of an image; the detail says which. The task continues."},
		{CodePaused, http.StatusConflict, "The sandbox is paused", false,
			"The sandbox has its saved files, but no container. The detail says why the sandbox is paused. Resume it with POST /v2/tasks/{id}/resume."},
		{CodeRestarted, http.StatusConflict, "A pause or a move has cut the call off", false,
			"The processes of the sandbox have ended, and its files are kept. The call may have partly taken effect."},
		{CodeRolledBack, http.StatusConflict, "The sandbox has lost processes or changes", false,
			"A crash, a move or an automatic pause has ended the sandbox's processes. After a crash, all changes since the time in the detail are lost too. Only the first call after the loss fails, and that call has had no effect."},
		{CodeStartCommand, http.StatusConflict, "The start command has failed", false,
			"The call has waited for the start command of the sandbox's template, after a resume or a move. The files are kept, and the call has had no effect."},
		{CodeNotIdle, http.StatusConflict, "The task has a program of its own", false,
			"Only a task that was submitted with idle can be paused, resumed, forked or moved."},
		{CodeNoPortDomain, http.StatusConflict, "The cluster has no domain for ports", false,
			"The HTTP addresses of ports need a domain of their own, which an admin sets with ecsctl cluster set port_domain=NAME."},
		{CodeNothingToRetry, http.StatusConflict, "The batch can't be retried", false,
			"The batch or another retry of it has not finished, or all of its items have succeeded; the detail says which."},
		{CodeScheduleExists, http.StatusConflict, "Another key has a schedule of this name", false,
			"Nothing was changed. Choose another name, or set replace to discard that schedule's command and input."},
		{CodeNotAllowed, http.StatusMethodNotAllowed, "Method not allowed", false,
			"The path does not support this method; the Allow header lists the methods that it supports."},
		{CodeKeyConflict, http.StatusConflict, "The idempotency key was used before", false,
			"An earlier request had the same Idempotency-Key and another body. If the earlier request created a task, the field task has that task's id. You also get this error if you reuse the name of a command for a different command."},
		{CodeStale, http.StatusConflict, "Not possible in the current state", false,
			"The task, batch or other object that the request refers to has changed, or is still busy; the detail says which."},
		{CodeOutputLost, http.StatusGone, "The output is gone", false,
			"The task's result is still valid, but its output is no longer available. The field lost has the size and hash of that output."},
		{CodeOutputTruncated, http.StatusConflict, "Only a part of the output is kept", false,
			"Run the task with a larger max_output or max_outputs, or accept the part with the header X-ECS-Partial."},
		{CodeMembership, http.StatusConflict, "The node can't join or leave", false,
			"The cluster would lose its majority, the node is not reachable, or the node belongs to another cluster; the detail says what to do."},
		{CodeStoreFails, http.StatusConflict, "The object store fails", false,
			"The cluster could not list or delete unknown objects (a sweep), or an image could not be stored. Repair what the detail names, and repeat the request."},
		{CodeRotation, http.StatusConflict, "The key can't be rotated now", false,
			"Another rotation is in progress, or an earlier step is missing; the detail says what to do."},
		{CodeUpgrade, http.StatusConflict, "The upgrade of the control nodes has to be finished first", false,
			"The request needs a feature of the newer version that is not enabled yet; the detail says what to do."},
		{CodeTooLarge, http.StatusRequestEntityTooLarge, "Too large", false,
			"The body, an argument or a variable exceeds its limit."},
		{CodeTooSlow, http.StatusRequestTimeout, "The body arrived too slowly", false,
			"The body did not arrive in the time allowed for its size, and nothing was done. The field limit names the limit."},
		{CodeMediaType, http.StatusUnsupportedMediaType, "Content-Encoding is not supported", false,
			"Send the body uncompressed."},
		{CodeRange, http.StatusRequestedRangeNotSatisfiable, "Range not satisfiable", false,
			"The requested range starts beyond the end of the output."},
		{CodeUnschedulable, http.StatusUnprocessableEntity, "No node can run the task", false,
			"The task requests more resources than any node of the cluster has, or a zone without nodes."},
		{CodeInternal, http.StatusInternalServerError, "Internal error", false,
			"This is a fault of the service. The log lines about the fault have the correlation id of this response."},
		{CodeNotYet, http.StatusNotImplemented, "Not implemented", false,
			"Only earlier releases return this error, to a request with a feature that they do not have."},
		{CodeQueueFull, http.StatusServiceUnavailable, "The queue is full", true,
			"The cluster has the maximum number of waiting tasks; the task was not accepted."},
		{CodeBusy, http.StatusServiceUnavailable, "The node is busy", true,
			"This node is preparing the maximum number of responses, is checking the maximum number of secrets, or gets tasks faster than they can be stored. Try again, or use another node."},
		{CodeUnreachable, http.StatusServiceUnavailable, "The task's node cannot be reached", true,
			"The node that runs the task, or holds its output, does not respond at the moment."},
		{CodeStoreUnavailable, http.StatusServiceUnavailable, "The object store is not available", true,
			"The output is in the object store, which this control node cannot read at the moment."},
		{CodeFileCallsBusy, http.StatusServiceUnavailable, "The task has too many file calls in progress", true,
			"The call has waited in vain for one of the others to end, and has had no effect. Transfer fewer files at once."},
		{CodeInputUnread, http.StatusServiceUnavailable, "The command has not read all of its input yet", true,
			"The command runs, and its stdin is too large to be left with it. Repeat the request with the same name to send the rest."},
		{CodeCallIncomplete, http.StatusServiceUnavailable, "The container has not completed the call", true,
			"The process that served the call was killed or is too slow; the detail says which. The call may have partly taken effect."},
		{CodeInterpreterFailed, http.StatusServiceUnavailable, "The code interpreter has failed", true,
			"It was killed or does not respond properly. The code may have run, so repeat it only if that is harmless. The next call starts a new interpreter."},
		{CodeReaderReplaced, http.StatusServiceUnavailable, "Another request follows the output now", true,
			"A later request has named the same reader. Give each client a reader of its own."},
		{CodeNotReady, http.StatusServiceUnavailable, "The task is not ready", true,
			"The task waits for a node or for its image. Or the task's node or the object store does not respond at the moment. The detail gives the reason. Send the request again."},
		{CodeNoLeader, http.StatusServiceUnavailable, "No leader", true,
			"The control nodes have no leader at the moment; nothing was changed."},
		{CodeUnknown, http.StatusServiceUnavailable, "It is not known whether the change was made", true,
			"Repeat the request with the same Idempotency-Key to find out."},
	}
}
