package e2b

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"ecs/control/codec"
)

// BaseTemplate is the template of a caller who names none.
const BaseTemplate = "base"

// Spec describes a new sandbox.
type Spec struct {
	Template string
	Timeout  time.Duration // counted from the start; 0: DefaultTimeout, capped at the key's ceiling
	Env      []string      // KEY=value
	Metadata map[string]string
	rules

	// These are left out of the JSON if they are false, so that the idempotency keys of earlier releases still match.
	AutoPause, AutoResume, KeepMemory bool   `json:",omitzero"`
	PortHost                          string `json:",omitzero"`
	// Public is always left out, because earlier releases accepted and ignored it.
	Public bool `json:"-"`
}

// DefaultTimeout is how long a sandbox lives unless its caller says otherwise.
const DefaultTimeout = 5 * time.Minute

// lackingMembers maps members of a request to the unsupported features that they ask for.
var lackingMembers = map[string]string{
	"memory": keepingMemory, "mcp": "an MCP gateway in a sandbox", "iam": "identity tokens (iam)", "volumeMounts": "volumes",
	"rules":       "network rules that add headers, because it does not open TLS; allow the host with allowOut, and let the program send the header",
	"egressProxy": "egressProxy; allow the proxy with allowOut, and name it to the programs in envs, as with ALL_PROXY",
	"dnsServers":  "dnsServers; sandboxes use the name servers of their machines",
}

// parseMembers decodes the members of a JSON object into the variables in known. It refuses an unknown member only if its
// value switches a feature on, because clients send many members with a value that means "off".
func parseMembers(body io.Reader, known map[string]any) error {
	text, err := io.ReadAll(body)
	if err != nil || len(bytes.TrimSpace(text)) == 0 {
		return err
	}
	var members map[string]json.RawMessage
	if json.Unmarshal(text, &members) != nil {
		return invalid("the body must be a JSON object")
	}
	return readMembers(members, known)
}

// readMembers is parseMembers for an object that has been split into its members.
func readMembers(members map[string]json.RawMessage, known map[string]any) error {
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
	switch v := value.(type) {
	case nil:
		return false
	case bool:
		return v
	case []any:
		return len(v) > 0
	case map[string]any:
		for inner, value := range v {
			// In mcp and in nested objects, a key alone requests a feature, such as a server of an MCP gateway.
			if nested, ok := value.(map[string]any); name == "mcp" || ok && len(nested) > 0 || asks(inner, value) {
				return true
			}
		}
		return false
	}
	return true
}

// parseWithTimeout is like parseMembers, and also returns the member timeout, or 0 if that is absent.
func parseWithTimeout(body io.Reader, others map[string]any) (time.Duration, error) {
	var seconds *int32
	known := map[string]any{"timeout": &seconds}
	maps.Copy(known, others)
	if err := parseMembers(body, known); err != nil || seconds == nil {
		return 0, err
	}
	if *seconds < 1 {
		return 0, invalid("the timeout must be at least one second")
	}
	return time.Duration(*seconds) * time.Second, nil
}

// parseSpec parses the body that creates a sandbox.
func parseSpec(body io.Reader) (s Spec, err error) {
	var env map[string]string
	var autoResume struct{ Enabled bool }
	var network map[string]json.RawMessage
	var secure bool // accepted but ignored, because every sandbox has an access token
	s.Timeout, err = parseWithTimeout(body, map[string]any{"templateID": &s.Template, "envVars": &env,
		"metadata": &s.Metadata, "allow_internet_access": &s.Internet, "allowInternetAccess": &s.Internet, "secure": &secure,
		"autoPause": &s.AutoPause, "autoPauseMemory": &s.KeepMemory, "autoResume": &autoResume, "network": &network})
	if err == nil {
		err = s.readNetwork(network)
	}
	if err != nil {
		return s, err
	}
	s.Template, s.AutoResume = cmp.Or(s.Template, BaseTemplate), autoResume.Enabled
	s.Env, err = variables(env)
	return s, err
}

func (s *Spec) readNetwork(network map[string]json.RawMessage) error {
	err := readMembers(network, map[string]any{"allowPublicTraffic": &s.Public, "maskRequestHost": &s.PortHost, "allowOut": &s.Allow, "denyOut": &s.Deny})
	if err == nil && !codec.ValidPortHost(s.PortHost) {
		return invalid("maskRequestHost %s", codec.PortHostForm)
	}
	return err
}

// parseRules parses the body that changes a sandbox's network. It refuses a missing body, because a sandbox without rules reaches everything.
func parseRules(body io.Reader) (q rules, err error) {
	var members map[string]json.RawMessage
	if text, err := io.ReadAll(body); err != nil || json.Unmarshal(text, &members) != nil || members == nil {
		return q, invalid("the body must be a JSON object")
	}
	known := map[string]any{"allowOut": &q.Allow, "denyOut": &q.Deny, "allow_internet_access": &q.Internet, "allowInternetAccess": &q.Internet}
	if err := readMembers(members, known); err != nil || q.hasEntries() || q.Internet != nil {
		return q, err
	}
	// An unknown member that says "off" is probably meant to close the network, and ignoring it would open that.
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if known[name] == nil && lackingMembers[name] == "" && string(members[name]) != "null" {
			return q, invalid("the member %.64q is not a rule; send denyOut: ['%s'] to close the network, or {} to open it", name, allTraffic)
		}
	}
	return q, nil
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
