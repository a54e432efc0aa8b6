package wire

import (
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

func fromSecretUse(u task.SecretUse) *ecsv1.SecretUse {
	return &ecsv1.SecretUse{Variable: u.Variable, Name: u.Name, Hosts: u.Hosts}
}

func toSecretUse(m *ecsv1.SecretUse) task.SecretUse {
	return task.SecretUse{Variable: m.GetVariable(), Name: m.GetName(), Hosts: m.GetHosts()}
}

// FromHeaderRules returns the messages of rules.
func FromHeaderRules(rules []task.HeaderRule) []*ecsv1.HeaderRule {
	return each(rules, func(r task.HeaderRule) *ecsv1.HeaderRule {
		return &ecsv1.HeaderRule{Host: r.Host, Header: r.Header, Secrets: r.Secrets, Sealed: r.Sealed}
	})
}

// ToHeaderRules returns the rules of messages.
func ToHeaderRules(messages []*ecsv1.HeaderRule) []task.HeaderRule {
	return each(messages, func(m *ecsv1.HeaderRule) task.HeaderRule {
		return task.HeaderRule{Host: m.GetHost(), Header: m.GetHeader(), Secrets: m.GetSecrets(), Sealed: m.GetSealed()}
	})
}

// FromHeaders returns the message that carries headers to an agent, or nil for nil.
func FromHeaders(h *task.Headers) *ecsv1.Headers {
	if h == nil {
		return nil
	}
	m := &ecsv1.Headers{Key: h.Key, Sum: h.Sum, ByHost: map[string]*ecsv1.HostHeaders{}}
	for host, of := range h.ByHost {
		m.ByHost[host] = &ecsv1.HostHeaders{Values: of.Values, Missing: of.Missing}
	}
	return m
}

// ToHeaders returns the headers of a message, or nil for nil.
func ToHeaders(m *ecsv1.Headers) *task.Headers {
	if m == nil {
		return nil
	}
	h := &task.Headers{Key: m.GetKey(), Sum: m.GetSum(), ByHost: map[string]task.HostHeaders{}}
	for host, of := range m.GetByHost() {
		h.ByHost[host] = task.HostHeaders{Values: of.GetValues(), Missing: of.GetMissing()}
	}
	return h
}
