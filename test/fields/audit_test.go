package fields

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/api/route"
	"ecs/control/cluster/settings"
	"ecs/control/codec"
	"ecs/control/intake"
	"ecs/control/state"
	"ecs/control/webhook/target"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/internal/version"
)

// A field is audited if its value changes the record of a submission.
func TestEveryFieldIsAuditedOrNot(t *testing.T) {
	audited := map[string]bool{}
	synctest.Test(t, func(t *testing.T) { // All records have the same time in here.
		node := refusingNode{newLog(t, version.Log).Store}
		for _, l := range leavesOf[codec.Request]() {
			if l.in(new(codec.Request)).Kind() == reflect.Func {
				continue
			}
			for _, detailed := range []bool{false, true} {
				without, with := auditedRequest(detailed), auditedRequest(detailed)
				l.in(&without) // If the leaf is in a list, both requests get an element.
				fill(t, l.in(&with), 1)
				differs := node.record(without, detailed) != node.record(with, detailed)
				audited[l.name] = audited[l.name] || differs
			}
		}
	})
	rule{list: "notAudited", exceptions: notAudited, lack: "is not in the audit log: if it changes what a task may do " +
		"and holds no secret, add it to taskDetails in control/api/route/audit.go"}.enforce(t, audited)
}

// auditedRequest returns a request. A detailed one has the fields without which a record leaves out others.
func auditedRequest(detailed bool) codec.Request {
	r := codec.Request{API: task.V2, Spec: task.Spec{Image: "busybox:1", Network: task.NetworkNone},
		Webhook: &target.Target{URL: &url.URL{Scheme: "https", Host: "example.com"}}}
	if detailed {
		r.Spec.Network, r.Spec.Exec = task.NetworkHosts, true
	}
	return r
}

// refusingNode is a control node that encrypts nothing and commits nothing. The record of a refused task has the same details
// as that of an accepted one, so the test needs no valid values.
type refusingNode struct{ *state.Store }

func (refusingNode) Sync(context.Context) error            { return nil }
func (refusingNode) Seal(plain, _ []byte) ([]byte, error)  { return plain, nil }
func (refusingNode) Open(sealed, _ []byte) ([]byte, error) { return sealed, nil }
func (refusingNode) MAC(data []byte) []byte                { return data }

func (refusingNode) Submit(context.Context, *task.Task, int) (*task.Task, bool, error) {
	return nil, false, errors.New("refused")
}

// record submits a task, and returns the line that the audit log gets. argv is the setting audit_argv.
func (n refusingNode) record(request codec.Request, argv bool) string {
	var line strings.Builder
	policy := func() *settings.Policy { return &settings.Policy{AuditArgv: argv} }
	auditor := &route.Auditor{Stream: telemetry.NewAudit(&line), Policy: policy, MAC: n.MAC, Refused: route.NewSampler()}
	admission := &intake.Admission{State: n, Tasks: n, Sealer: n, Policy: policy, Now: time.Now,
		NewID: func() task.ID { return "t1" }}
	submitter := route.Submitter{Admission: admission, Audit: auditor}

	r := route.NewRequest(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/v2/tasks", nil), time.Now())
	r.Route = new(route.Route)
	_, _ = submitter.Submit(r, intake.Submission{Request: request}) // Every task is refused.
	auditor.Ended(r, 0)
	return line.String()
}
