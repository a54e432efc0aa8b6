package e2b

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
)

// BaseTemplate is the template of a caller who names none.
const BaseTemplate = "base"

// lifecycle serves the calls that create, show and end sandboxes.
type lifecycle struct{ cluster Cluster }

// routes has most calls twice, because newer clients put /v2 before them.
func (l lifecycle) routes() map[string]handle {
	all := map[string]handle{"/": func(_ http.ResponseWriter, r *http.Request) error {
		return unsupported(cmp.Or(lacking[root(r.URL.Path)], "this call of E2B's API"))
	}}
	for _, version := range []string{"", "/v2"} {
		one := version + "/sandboxes/{id}"
		all["POST "+version+"/sandboxes"] = l.create
		all["GET "+version+"/sandboxes"] = l.list
		all["GET "+one] = l.get
		all["DELETE "+one] = l.kill
		all["POST "+one+"/connect"] = l.connect
		all["POST "+one+"/timeout"] = l.setTimeout
		for call, what := range map[string]string{
			"pause": pausing, "resume": pausing, "fork": "forking a sandbox", "snapshots": "snapshots", "network": networkRules,
			"metrics": "metrics of a sandbox", "logs": "logs of a sandbox",
		} {
			all[one+"/"+call] = func(http.ResponseWriter, *http.Request) error { return unsupported(what) }
		}
	}
	return all
}

const (
	pausing      = "pausing a sandbox; give it a longer timeout instead"
	networkRules = "network rules; allowInternetAccess switches the internet on or off when a sandbox is created"
)

// lackingMembers names the features that members of a request ask for.
var lackingMembers = map[string]string{
	"autoPause": pausing, "autoPauseMemory": pausing, "autoResume": pausing, "network": networkRules,
	"mcp": "an MCP gateway in a sandbox", "iam": "identity tokens (iam)", "volumeMounts": "volumes",
}

// parseMembers reads a JSON object into the variables for its members. It refuses any other member
// that asks for something: clients send many with the value that switches them off.
func parseMembers(body io.Reader, known map[string]any) error {
	text, err := io.ReadAll(body)
	if err != nil || len(bytes.TrimSpace(text)) == 0 {
		return err
	}
	var members map[string]json.RawMessage
	if json.Unmarshal(text, &members) != nil {
		return invalid("the body must be a JSON object")
	}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		var value any
		into, ok := known[name]
		if !ok {
			into = &value
		}
		err := json.Unmarshal(members[name], into)
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			return invalid("%.64s has the wrong type: it cannot be or contain this %.64s", name, wrong.Value)
		}
		if err != nil {
			return err
		}
		if asks(name, value) {
			return unsupported(cmp.Or(lackingMembers[name], "the member "+name[:min(len(name), 64)]))
		}
	}
	return nil
}

// asks reports whether the value of a member switches something on.
func asks(name string, value any) bool {
	if name == "allowPublicTraffic" {
		return false // a sandbox has no public address that this could open or close
	}
	switch v := value.(type) {
	case nil:
		return false
	case bool:
		return v
	case []any:
		return len(v) > 0
	case map[string]any:
		for inner, value := range v {
			// Further down, the names themselves ask for something, such as a server of an MCP gateway.
			if nested, ok := value.(map[string]any); name == "mcp" || ok && len(nested) > 0 || asks(inner, value) {
				return true
			}
		}
		return false
	}
	return true
}

// timeoutOf converts the member timeout. It returns 0 if that is absent.
func timeoutOf(seconds *int32) (time.Duration, error) {
	if seconds == nil {
		return 0, nil
	}
	if *seconds < 1 {
		return 0, invalid("the timeout must be at least one second")
	}
	return time.Duration(*seconds) * time.Second, nil
}

// parseTimeout parses a body whose only member is timeout.
func parseTimeout(body io.Reader) (time.Duration, error) {
	var seconds *int32
	if err := parseMembers(body, map[string]any{"timeout": &seconds}); err != nil {
		return 0, err
	}
	return timeoutOf(seconds)
}

// parseSpec parses the body that creates a sandbox.
func parseSpec(body io.Reader) (s Spec, err error) {
	var seconds *int32
	var env map[string]string
	var secure bool // every sandbox has an access token
	err = parseMembers(body, map[string]any{"templateID": &s.Template, "timeout": &seconds, "envVars": &env,
		"metadata": &s.Metadata, "allow_internet_access": &s.Internet, "allowInternetAccess": &s.Internet, "secure": &secure})
	if err != nil {
		return s, err
	}
	s.Template = cmp.Or(s.Template, BaseTemplate)
	if s.Env, err = variables(env); err != nil {
		return s, err
	}
	s.Timeout, err = timeoutOf(seconds)
	return s, err
}

// variables returns KEY=value for each variable, sorted.
func variables(env map[string]string) (list []string, err error) {
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if name == "" || strings.Contains(name, "=") || strings.Contains(name+env[name], "\x00") {
			return nil, invalid("the variable %.64q is invalid: it needs a name without =, and must not contain a zero byte", name)
		}
		list = append(list, name+"="+env[name])
	}
	return list, nil
}

// description is a sandbox in an answer.
type description struct {
	Sandbox
	State       string `json:"state"`
	ClientID    string `json:"clientID"` // clients require it, but do not use it
	EnvdVersion string `json:"envdVersion"`
	Token       string `json:"envdAccessToken,omitempty"`
	// Domain keeps a client without E2B_SANDBOX_URL from sending the token to E2B's own domain.
	Domain string `json:"domain"`
}

func describe(r *http.Request, s Sandbox) description {
	return description{Sandbox: s, State: "running", ClientID: "ecs", EnvdVersion: envdVersion, Domain: cmp.Or(r.Host, "ecs.invalid")}
}

// answer sends a sandbox with its access token.
func (l lifecycle) answer(w http.ResponseWriter, r *http.Request, status int, s Sandbox) (err error) {
	d := describe(r, s)
	if d.Token, err = l.cluster.Token(r, s.ID); err != nil {
		return err
	}
	return writeJSON(w, status, d)
}

func (l lifecycle) create(w http.ResponseWriter, r *http.Request) error {
	spec, err := parseSpec(r.Body)
	if err != nil {
		return err
	}
	if r.URL.Path == "/sandboxes" && spec.Internet != nil && *spec.Internet {
		spec.Internet = nil // older clients send true also if their user has said nothing
	}
	s, err := l.cluster.Create(w, r, spec)
	if err != nil {
		return err
	}
	return l.answer(w, r, http.StatusCreated, s)
}

func (l lifecycle) get(w http.ResponseWriter, r *http.Request) error {
	s, err := l.cluster.Find(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	return l.answer(w, r, http.StatusOK, s)
}

// connect is like get, but lengthens the sandbox's life to the timeout if it is shorter.
func (l lifecycle) connect(w http.ResponseWriter, r *http.Request) error {
	timeout, err := parseTimeout(r.Body)
	if err != nil {
		return err
	}
	if timeout == 0 {
		return l.get(w, r)
	}
	s, err := l.cluster.SetTimeout(r, r.PathValue("id"), timeout, true)
	if err != nil {
		return err
	}
	return l.answer(w, r, http.StatusOK, s)
}

func (l lifecycle) setTimeout(w http.ResponseWriter, r *http.Request) error {
	timeout, err := parseTimeout(r.Body)
	if err != nil {
		return err
	}
	if timeout == 0 {
		return invalid("the body needs the member timeout, in seconds")
	}
	_, err = l.cluster.SetTimeout(r, r.PathValue("id"), timeout, false)
	return done(w, err)
}

func (l lifecycle) kill(w http.ResponseWriter, r *http.Request) error {
	return done(w, l.cluster.Kill(r, r.PathValue("id")))
}

// done answers without a body, unless there is an error.
func done(w http.ResponseWriter, err error) error {
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}
