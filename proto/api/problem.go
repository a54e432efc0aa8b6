package api

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"time"
)

// ProblemType is the media type of every error.
const ProblemType = "application/problem+json"

// Problem is an error as the service returns it (RFC 9457). The client returns it as a
// *Problem, which is an error.
type Problem struct {
	Type   string `json:"type"` // relative reference into the documentation
	Title  string `json:"title"`
	Status int    `json:"status"`
	Detail string `json:"detail,omitempty"`
	Code   Code   `json:"code"`
	CID    string `json:"cid,omitempty"`
	// Errors lists every fault of the request, not only the first.
	Errors []Fault `json:"errors,omitempty"`
	// Limit names the limit that is reached.
	Limit string `json:"limit,omitempty"`
	// Task is the task that the error is about, where there is one.
	Task string `json:"task,omitempty"`
	// Batch is the batch that the error is about, where there is one.
	Batch string `json:"batch,omitempty"`
	// Lost describes the output that is gone (CodeOutputLost).
	Lost *LostOutput `json:"lost,omitempty"`
	// Renew says that the credential of a login has expired during the request (CodeUnauthorized). A client that has a
	// newer one can continue as after a broken connection.
	Renew bool `json:"renew,omitempty"`

	// RetryAfter is what the Retry-After header asked for.
	RetryAfter time.Duration `json:"-"`
}

// Fault is one error in a request: in a member of its body, or in a header or query
// parameter.
type Fault struct {
	Pointer   string `json:"pointer"` // RFC 6901; empty: the whole body, or Parameter
	Parameter string `json:"parameter,omitempty"`
	Detail    string `json:"detail"`
}

// LostOutput describes output that is no longer available.
type LostOutput struct {
	Stream string `json:"stream"`
	Bytes  int64  `json:"bytes"`
	Kept   int64  `json:"kept"`
	SHA256 string `json:"sha256"`
}

// Error returns the title, the detail, the faults that the detail does not already name,
// and the correlation id.
func (p *Problem) Error() string {
	var b strings.Builder
	b.WriteString(p.Title)
	if p.Title == "" {
		fmt.Fprintf(&b, "HTTP status %d", p.Status)
	}
	if p.Detail != "" {
		b.WriteString(": " + p.Detail)
	}
	for _, f := range p.Errors {
		where := cmp.Or(f.Parameter, f.Pointer)
		if fault := where + " " + f.Detail; fault != p.Detail {
			b.WriteString("; " + fault)
		}
	}
	if p.CID != "" {
		fmt.Fprintf(&b, " (cid %s)", p.CID)
	}
	return b.String()
}

// temporary reports whether the same request may succeed later. That includes the answers
// of a proxy that can't reach its node, or does not wait for it any longer.
func (p *Problem) temporary() bool {
	switch p.Status {
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return true
	case http.StatusBadGateway, http.StatusGatewayTimeout:
		return p.Code == ""
	}
	return p.Renew
}

// Is matches another *Problem of the same Code, so that
// errors.Is(err, &Problem{Code: CodeNotFound}) works.
func (p *Problem) Is(target error) bool {
	other, ok := target.(*Problem)
	return ok && other.Code == p.Code
}
