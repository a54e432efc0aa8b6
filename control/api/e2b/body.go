package e2b

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
)

// KeepingMemory names the missing feature in the refusal of a request to save the memory of a sandbox.
const KeepingMemory = "keeping memory: it saves the files of a sandbox, but not its processes, so leave out keepMemory and the mode 'full'"

// LackingMembers maps members of a request to the unsupported features that they ask for.
var LackingMembers = map[string]string{
	"memory": KeepingMemory, "mcp": "an MCP gateway in a sandbox",
	"egressProxy": "egressProxy; allow the proxy with allowOut, and name it to the programs in envs, as with ALL_PROXY",
	"dnsServers":  "dnsServers; sandboxes use the name servers of their machines",
}

// ParseMembers decodes the members of a JSON object into the variables in known. It refuses an unknown member only if its
// value switches a feature on, because clients send many members with a value that means "off".
func ParseMembers(body io.Reader, known map[string]any) error {
	text, err := io.ReadAll(body)
	if err != nil || len(bytes.TrimSpace(text)) == 0 {
		return err
	}
	var members map[string]json.RawMessage
	if json.Unmarshal(text, &members) != nil {
		return Invalid("the body must be a JSON object")
	}
	return ReadMembers(members, known)
}

// ReadMembers is ParseMembers for an object that has been split into its members.
func ReadMembers(members map[string]json.RawMessage, known map[string]any) error {
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if err := CheckText(members[name]); err != nil {
			return Invalid("%.64s %v", name, err)
		}
		var value any
		into, ok := known[name]
		if !ok {
			into = &value
		}
		err := json.Unmarshal(members[name], into)
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			return Invalid("%.64s has the wrong type: it cannot be or contain this %.64s", name, wrong.Value)
		}
		if err != nil {
			return err
		}
		if asks(name, value) {
			return Unsupported(cmp.Or(LackingMembers[name], "the field "+name[:min(len(name), 64)]))
		}
	}
	return nil
}

// CheckText refuses a JSON value with text that encoding/json would silently change to U+FFFD.
func CheckText(value json.RawMessage) error {
	if jsontext.Value(value).IsValid(jsontext.AllowDuplicateNames(true)) {
		return nil
	}
	return errors.New("contains bytes that are not UTF-8, or half of a surrogate pair")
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

// Variables returns KEY=value for each variable, sorted.
func Variables(env map[string]string) (list []string, err error) {
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if name == "" || strings.Contains(name, "=") || strings.Contains(name+env[name], "\x00") {
			return nil, Invalid("the variable %.64q is invalid: it needs a name without =, and must not contain a zero byte", name)
		}
		list = append(list, name+"="+env[name])
	}
	return list, nil
}
