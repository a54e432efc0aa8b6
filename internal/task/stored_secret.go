package task

import (
	"slices"
	"strings"
)

// AttributeHeaders is the registration attribute that is "true" for a node that can add headers to the HTTPS requests of tasks.
const AttributeHeaders = "headers"

// Limits on what one task can do with stored secrets.
const (
	MaxSecretUses  = 100
	MaxHeaderRules = 100
	// MaxHeaderBytes is the size of the names and values of all added headers together, counted once for each host.
	MaxHeaderBytes = 256 << 10
)

// SecretUse gives a task one of its owner's stored secrets.
type SecretUse struct {
	Variable string
	Name     string // of the secret, as the caller has written it
	// Hosts are those that the secret had when the task was accepted. If there are any, the variable has only a
	// placeholder, even if the secret is later replaced by one without hosts.
	Hosts []string
}

// String returns NAME, or VARIABLE=NAME if the two differ.
func (u SecretUse) String() string {
	if u.Variable == u.Name {
		return u.Name
	}
	return u.Variable + "=" + u.Name
}

// HeaderRule adds a header to a task's HTTPS requests. Its value alternates between literal texts and stored secrets, as in "Bearer ", TOKEN, "".
type HeaderRule struct {
	Host    string // a name, or a wildcard such as *.example.com, in the spelling of package hostlist
	Header  string
	Secrets []string // their names, or a TokenReference
	Sealed  []byte   // the texts, which only control nodes can decrypt
}

// SecretNames returns the names of the stored secrets that the task uses in any way.
func (s *Spec) SecretNames() (names []string) {
	for _, u := range s.StoredSecrets {
		names = append(names, u.Name)
	}
	for _, r := range s.HeaderRules {
		for _, name := range r.Secrets {
			if _, isToken := ReferencedToken(name); !isToken {
				names = append(names, name)
			}
		}
	}
	return names
}

// HeaderHosts returns the hosts for which the task was given headers, sorted and without duplicates.
func (s *Spec) HeaderHosts() (hosts []string) {
	for _, u := range s.StoredSecrets {
		hosts = append(hosts, u.Hosts...)
	}
	for _, r := range s.HeaderRules {
		hosts = append(hosts, r.Host)
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// Headers is what an agent needs to add headers to the requests of one attempt. The agent keeps it only in memory.
type Headers struct {
	// Key is the secret from which the agent derives the certificate authority that the attempt's programs trust.
	Key    []byte
	ByHost map[string]HostHeaders // the keys are as in HeaderRule.Host
	// Sum is a keyed hash of the values. If the leader withholds them and Key, an agent with the same Sum keeps those that it has.
	Sum []byte
}

// HostHeaders are the headers for one host.
type HostHeaders struct {
	Values map[string]string // by the canonical name of the header
	// Missing says why a header cannot be added, for the task's program. If it is not empty, requests to the host are refused.
	Missing string
}

// MatchHost returns the entry for a name in a map whose keys are as in HeaderRule.Host. The name itself comes first,
// and then the longest wildcard.
func MatchHost[T any](byHost map[string]T, name string) (entry T, ok bool) {
	entry, ok = byHost[name]
	for more := len(byHost) > 0; !ok && more; {
		if _, name, more = strings.Cut(name, "."); more {
			entry, ok = byHost["*."+name]
		}
	}
	return entry, ok
}

// WithVariables returns env with more variables, which replace those of the same name. Both have the form KEY=value.
func WithVariables(env, more []string) []string {
	return append(slices.DeleteFunc(slices.Clone(env), func(e string) bool {
		name, _, _ := strings.Cut(e, "=")
		return SetsVariable(more, name)
	}), more...)
}

// SetsVariable reports whether env, a list of KEY=value, sets the variable with this name.
func SetsVariable(env []string, name string) bool {
	return slices.ContainsFunc(env, func(e string) bool { return strings.HasPrefix(e, name+"=") })
}
