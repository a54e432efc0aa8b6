package api

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"time"
)

// MaxSandboxBody is how many bytes the JSON of a CodeRequest or an ExecRequest may have.
const MaxSandboxBody = 16 << 20

// The limits of a CodeRequest and of its answer.
const (
	DefaultCodeTimeout = time.Minute
	MaxCodeTimeout     = time.Hour
	// MaxCodeOutput is how many bytes of the end of each stream a CodeResult has.
	MaxCodeOutput = 1 << 20
	// MaxCodeResults limits the bytes of all Results together.
	MaxCodeResults = 8 << 20
)

// CodeRequest is the body of POST /v2/tasks/{id}/code. Only Code is required.
type CodeRequest struct {
	Code     string `json:"code"`
	Language string `json:"language,omitempty"` // python or bash; the default is that of the context, or else python
	// Context names the process that keeps the variables from call to call. Its first use creates it. The default is
	// the name of the language. Calls in one context run one after the other.
	Context string            `json:"context,omitempty"`
	Env     map[string]string `json:"env,omitempty"` // for this call only
	// Timeout is how long the call may take before its code is interrupted. Zero is DefaultCodeTimeout.
	Timeout Duration `json:"timeout,omitzero"`
}

// CodeResult is what a piece of code has printed, shown and raised.
type CodeResult struct {
	Stdout  string       `json:"stdout"`
	Stderr  string       `json:"stderr"`
	Results []CodeOutput `json:"results"`
	Error   *CodeError   `json:"error,omitempty"`
	// ExecutionCount counts the calls of the context. If it is 1, the code has found no earlier variables.
	ExecutionCount int  `json:"execution_count"`
	Truncated      bool `json:"truncated"` // output or results were left out because of their size
	// StdoutTruncated and StderrTruncated say that a part of that stream was left out.
	StdoutTruncated bool `json:"stdout_truncated,omitzero"`
	StderrTruncated bool `json:"stderr_truncated,omitzero"`
	TimedOut        bool `json:"timed_out"` // Error is then set too
	// Restarted is set in the first result after the context has lost its variables, for example through a pause, and explains
	// the loss. Stderr and the traceback of Error then begin with the same text.
	Restarted string `json:"restarted,omitempty"`
}

// CodeOutput is one value that code has shown, such as a chart or a table.
type CodeOutput struct {
	// Data has the value in several formats, by MIME type. image/png, image/jpeg and application/pdf are in
	// base64, and application/json is the text of a JSON document.
	Data map[string]string `json:"data"`
	Main bool              `json:"main"` // it is the value of the code's last expression
}

// CodeError is the exception that has ended a piece of code.
type CodeError struct {
	Name      string `json:"name"`
	Value     string `json:"value"`
	Traceback string `json:"traceback"`
}

// RunCode runs code as a notebook does, in a task whose image has Python. An exception of the code is no error of
// the call. If ctx ends, the code is interrupted. A call that may have run is not repeated, and fails with *Uncertain.
func (s *Sandbox) RunCode(ctx context.Context, r CodeRequest) (*CodeResult, error) {
	wait := cmp.Or(time.Duration(r.Timeout), DefaultCodeTimeout) + time.Minute // the interpreter may have to start first
	return fetchOrNil[CodeResult](ctx, s, call{method: http.MethodPost, path: "/code", from: r, once: true, wait: wait})
}

// RemoveCodeContext ends a context of RunCode with its variables and processes. It succeeds if there is none.
func (s *Sandbox) RemoveCodeContext(ctx context.Context, name string) error {
	return s.send(ctx, call{method: http.MethodDelete, path: "/code/" + url.PathEscape(name)})
}
