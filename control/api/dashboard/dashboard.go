// Package dashboard serves web pages about the cluster and its tasks. The pages show what
// the HTTP API returns to the signed-in key.
//
// It reads and acts only through that API, see Caller, so a page can't show or do what
// the key may not. It keeps no state and starts no goroutine.
//
// Everything that a task wrote is untrusted. Pages are made by html/template, and scripts
// make no markup, which the Content-Security-Policy enforces. Package terminal deals with
// control sequences. Every page works without scripts, which only keep it up to date.
package dashboard

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"ecs/control/api/dashboard/session"
	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

// base is the path of the dashboard.
const base = session.Path

// Caller calls the API with the signed-in key. If the API refuses, the error is a *api.Problem,
// and nothing has been written yet.
type Caller interface {
	// Ask reads a JSON document.
	Ask(target string, into any) error
	// Post changes something, which the audit log records. idempotencyKey and body may be empty.
	Post(target, idempotencyKey string, body []byte, into any) error
	// Delete removes something, which the audit log records.
	Delete(target string) error
	// Read copies raw output to w: n bytes from the offset from, or all if n is 0.
	Read(ctx context.Context, target string, from, n int64, w io.Writer) error
	// Pass forwards the API's response to the browser.
	Pass(target string) error
}

// Dashboard serves the pages. It is safe for concurrent use.
type Dashboard struct {
	// API serves a request of the API whose caller has been authenticated and counted already.
	API      func(http.ResponseWriter, *route.Request)
	Gate     *route.Gate
	Sessions *session.Sessions
	Problems *route.Problems
	Log      *slog.Logger
	Version  string // of this control node
}

// The Content-Security-Policy of every page: only files of this server, no inline scripts
// or styles, and no markup made by scripts.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// begin sets the headers of every page.
func (d *Dashboard) begin(w http.ResponseWriter, r *route.Request) *request {
	header := w.Header()
	header.Set("Content-Security-Policy", policy)
	header.Set("Cross-Origin-Opener-Policy", "same-origin")
	header.Set("Cross-Origin-Resource-Policy", "same-origin")
	header.Set("Referrer-Policy", "same-origin")
	header.Set("Vary", "Cookie") // caches must keep a separate copy for each visitor
	return &request{d: d, w: w, r: r, v: &visit{d, w, r}, known: r.Caller.Key != "", id: r.PathValue("id")}
}

// request is one request and its response.
type request struct {
	d *Dashboard
	w http.ResponseWriter
	r *route.Request
	v Caller

	known bool   // somebody is signed in
	id    string // of the task, batch or node in the path
}

func (t *request) operates() bool { return t.r.IsOperator() }

func (t *request) redirect(to string) { http.Redirect(t.w, t.r.Request, to, http.StatusSeeOther) }

// page is the data of every page.
type page struct {
	Title string
	Nav   string // the current entry of the navigation
	Live  string // the URL from which the page updates itself; empty: it does not
	Data  any

	// set by render
	Assets, Key, Role, CID, Version string
	KeyName                         string
	Runs, Operates                  bool
}

// renderLive writes a page that updates itself from its own address.
func (t *request) renderLive(name string, p page) error {
	p.Live = t.r.URL.RequestURI()
	return t.render(http.StatusOK, name, p)
}

// render writes a page.
func (t *request) render(status int, name string, p page) error {
	p.Assets, p.CID, p.Version = builtAssets().base, telemetry.CID(t.r.Context()), t.d.Version
	if t.known {
		p.Key, p.Role, p.Operates = t.r.Caller.Key, string(t.r.Caller.Role), t.operates()
		p.KeyName = codec.KeyName(t.d.Sessions.State.Snapshot(), p.Key)
		p.Runs = t.r.MayRun()
	}
	var b bytes.Buffer
	if err := templates().ExecuteTemplate(&b, name+".html", p); err != nil {
		return fmt.Errorf("make page %s: %w", name, err)
	}
	t.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	t.w.Header().Set("Content-Length", strconv.Itoa(b.Len()))
	t.w.WriteHeader(status)
	_, _ = t.w.Write(b.Bytes()) // fails only if the browser has disconnected
	return nil
}

// errorView is the data of the error page.
type errorView struct {
	*api.Problem
	Remedy string
	Retry  bool // loading the page again may succeed
}

// fail writes a page with the error and what to do about it.
func (t *request) fail(err error) {
	var p *api.Problem
	if !errors.As(err, &p) {
		t.d.Log.ErrorContext(t.r.Context(), "page failed", "path", t.r.URL.Path, "err", err)
		p = &api.Problem{Status: http.StatusInternalServerError, Title: "Internal error", Code: api.CodeInternal}
	}
	if p.RetryAfter > 0 {
		t.w.Header().Set("Retry-After", strconv.Itoa(seconds(p.RetryAfter)))
	}
	f := errorView{Problem: p, Remedy: t.remedy(p), Retry: t.r.Method != http.MethodPost && (p.RetryAfter > 0 || p.Status >= http.StatusInternalServerError)}
	if err := t.render(p.Status, "error", page{Title: p.Title, Data: f}); err != nil {
		t.d.Log.ErrorContext(t.r.Context(), "error page failed", "err", err)
		http.Error(t.w, p.Title, p.Status)
	}
}

func (t *request) remedy(p *api.Problem) string {
	switch {
	case p.Code == api.CodeForbidden && t.known && strings.Contains(p.Detail, "needs the role"):
		return "Sign out, and in again with a key that has the required role. An admin can create one (ecsctl keys create --role)."
	case p.Code == api.CodeNotFound:
		return "Check the address. A task or batch may have been deleted after its retention time, or belong to another key than " + cmp.Or(t.r.Caller.Key, "yours") + "."
	case p.Code == api.CodeBadRequest && t.r.Method != http.MethodPost:
		return "Go back and correct the filter or the address."
	case p.Code == api.CodeOutputLost:
		return "The task's page shows the part of the output that the cluster has stored. The rest was on the node that ran the task, and is lost."
	case p.RetryAfter > 0:
		return fmt.Sprintf("Try again in %d s.", seconds(p.RetryAfter))
	case p.Status >= http.StatusInternalServerError:
		return "Try again. If the error persists, give an operator the correlation id below, which identifies the log lines."
	}
	return ""
}

// seconds rounds up, so that clients do not retry too early.
func seconds(d time.Duration) int { return int(math.Ceil(d.Seconds())) }
