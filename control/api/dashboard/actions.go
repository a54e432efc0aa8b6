package dashboard

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"path"
	"strings"

	"ecs/proto/api"
)

// action returns a handler that calls a route of the API about a task, batch or node.
func action(kind, verb string) func(*request) error {
	return func(t *request) error { return t.post(kind, t.subject(kind)+"/"+verb, nil) }
}

// post calls the API, and redirects the browser to the page of the object that the call has changed or created. A
// form that creates an object has a random field "once", from which the idempotency key is made, so that a double
// click creates only one object.
func (t *request) post(kind, target string, body []byte) error {
	var answer struct{ ID string }
	key := t.r.PostForm.Get("once")
	if key != "" { // the key includes the body, because a user who goes back and edits the form wants a new task
		key = fmt.Sprintf("dashboard-%.16x", sha256.Sum256(append([]byte(key), body...)))
	}
	if err := t.v.Post(target, key, body, &answer); err != nil {
		return err
	}
	t.redirect(base + kind + "/" + url.PathEscape(answer.ID))
	return nil
}

func (t *request) submit(task any) error {
	body, err := json.Marshal(task)
	if err != nil {
		return fmt.Errorf("encode a task: %w", err)
	}
	return t.post("tasks", "/v2/tasks", body)
}

// whyNoRerun says why a task can't be run again from its specification, or returns "". own says whether the task is the visitor's.
func whyNoRerun(s *api.Spec, own bool) string {
	var gone string
	switch {
	case len(s.Secrets) > 0 && !own: // another owner has chosen the program, and it would get the visitor's secrets
		return "only its owner can run this task again, because it names stored secrets, and the new task would get yours"
	case len(s.Identity) > 0 && !own:
		return "only its owner can run this task again, because it has identity tokens, and the new task would get yours"
	case len(s.HeaderHosts) > 0 && len(s.Secrets) == 0, len(s.HeaderIdentity) > 0:
		return "the task can't be run again from here, because its specification lacks the rules for its added headers; create it again"
	case len(s.SecretEnv) > 0 || s.HasRegistryAuth:
		gone = "secrets"
	case len(s.Files) > 0 || s.FilesTarBytes > 0 || s.AwaitFiles:
		gone = "input files"
	case s.StdinBytes > 0 || s.OpenStdin:
		gone = "standard input"
	default:
		return ""
	}
	return "the task can't be run again from here, because the cluster does not keep its " + gone + "; submit it again, or retry its batch if it has one"
}

// rerun submits a task's specification as a new task of the signed-in key. Apart from the fields that
// whyNoRerun looks at, a specification is a valid request.
func rerun(t *request) error {
	var old api.Task
	if err := t.v.Ask(t.subject("tasks")+"?max_inline=0", &old); err != nil {
		return err
	}
	if why := whyNoRerun(&old.Spec, old.Owner == t.r.Caller.Owner); why != "" {
		return &api.Problem{Status: http.StatusUnprocessableEntity, Title: "The task can't be run again", Code: api.CodeInvalidTask, Detail: why}
	}
	// A large max_outputs usually came from the default. The limit may be lower for this key,
	// or may have been lowered since.
	if store := new(api.ObjectStore); old.Spec.MaxOutputs > api.MaxOutputs && t.v.Ask("/v2/store", store) == nil {
		old.Spec.MaxOutputs = min(old.Spec.MaxOutputs, store.MaxResult)
	}
	old.Spec.HeaderHosts = nil // the cluster derives them from the secrets
	return t.submit(old.Spec)
}

// runForm is the form that runs a command, with its fields as they were entered.
type runForm struct {
	Image, Command, CPU, Memory, Timeout, Hosts string
	Network                                     bool
	Faults                                      []string
}

// runFields has the form's name for each member of the request.
var runFields = map[string]string{"/image": "Image", "/command": "Command", "/network": "Network", "/allow_hosts": "Hosts",
	"/resources/cpu": "CPU", "/resources/memory": "Memory", "/timeouts/run": "Time limit"}

func runPage(t *request) error {
	var last api.TaskList
	if err := t.v.Ask("/v2/tasks?limit=1", &last); err != nil {
		return err
	}
	var f runForm
	if len(last.Tasks) > 0 {
		f.Image = last.Tasks[0].Spec.Image
	}
	return t.render(http.StatusOK, "run", page{Title: "Run a command", Data: f})
}

func submitRun(t *request) error {
	field := func(name string) string { return strings.TrimSpace(t.r.PostForm.Get(name)) }
	f := runForm{Image: field("image"), CPU: field("cpu"), Memory: field("memory"), Timeout: field("timeout"), Network: field("network") != "",
		Hosts: field("hosts"), Command: strings.ReplaceAll(field("command"), "\r\n", "\n")} // browsers send CRLF, which sh does not understand
	err := t.submit(f.request())
	p, refused := errors.AsType[*api.Problem](err)
	if !refused {
		return err
	}
	for _, fault := range p.Errors {
		if fault.Pointer == "/resources/memory" && strings.Trim(f.Memory, "0123456789") == "" && p.Code != api.CodeForbidden {
			fault.Detail = "a number alone means bytes; add a unit, as in 512MiB"
		}
		if name := cmp.Or(runFields[fault.Pointer], runFields[path.Dir(fault.Pointer)]); name != "" { // a member, or an element of it
			f.Faults = append(f.Faults, name+": "+fault.Detail)
		}
	}
	if f.Faults == nil {
		f.Faults = []string{p.Detail}
	}
	return t.render(p.Status, "run", page{Title: "Run a command", Data: f})
}

// request returns the body for the API. It has the amounts as they were typed, so that the API checks them.
func (f *runForm) request() map[string]any {
	given := func(members map[string]string) map[string]string {
		maps.DeleteFunc(members, func(_, value string) bool { return value == "" })
		return members
	}
	r := map[string]any{"image": f.Image, "timeouts": given(map[string]string{"run": f.Timeout}),
		"resources": given(map[string]string{"cpu": f.CPU, "memory": f.Memory})}
	if f.Command != "" {
		r["entrypoint"], r["command"] = []string{"sh", "-c"}, []string{f.Command}
	}
	if f.Hosts != "" { // the narrower choice wins
		r["allow_hosts"] = strings.Fields(strings.ReplaceAll(f.Hosts, ",", " "))
	} else if f.Network {
		r["network"] = "egress"
	}
	return r
}
