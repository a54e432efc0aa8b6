package dispatch

import (
	"cmp"
	"slices"

	"ecs/control/auth/identity"
	"ecs/control/auth/revoked"
	"ecs/control/state"
	"ecs/control/store/secrets"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// sentHosts identifies the list of hosts and the headers that an agent has been sent for an attempt.
type sentHosts struct {
	version    uint64
	hasHeaders bool
	secrets    []*state.Secret
	tokens     *issued // the identity tokens that the headers may contain
	isRevoked  bool    // the task's key is revoked
}

func hostsOf(sn *state.Snapshot, t *task.Task, tokens *issued) sentHosts {
	if t.Spec.Authority == "" {
		return sentHosts{version: t.Spec.HostsVersion}
	}
	return sentHosts{t.Spec.HostsVersion, true, secrets.Sources(sn.Secrets(), t), tokens, sn.KeyIsRevoked(t)}
}

// syncHosts sends a changed list of hosts, and changed headers. It sends both once in each session, because an earlier
// session may have lost them, and an agent that has restarted has no headers.
func (s *session) syncHosts(sn *state.Snapshot, t *task.Task, attempt task.AttemptID, tokens *issued) error {
	sent, now := s.hostsSent[attempt], hostsOf(sn, t, tokens)
	sameHeaders := sent.hasHeaders == now.hasHeaders && sent.tokens == now.tokens && slices.Equal(sent.secrets, now.secrets)
	if sent.version == now.version && sent.isRevoked == now.isRevoked && sameHeaders {
		return nil
	}
	if err := s.heartbeatFirst(); err != nil {
		return err
	}
	s.hostsSent[attempt] = now
	var headers *task.Headers
	if now.isRevoked {
		headers = secrets.OwnHeaders(s.cfg.Seal, t, revoked.WhyTask(sn, t))
	} else {
		headers = secrets.Headers(s.cfg.Seal, sn.Secrets(), t, tokens.values())
	}
	return s.stream.Send(s.message(&ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Hosts{Hosts: &ecsv1.HostList{Token: wire.FromAttemptID(attempt),
		Version: now.version, AllowHosts: t.Spec.AllowHosts, Headers: wire.FromHeaders(headers)}}}))
}

// watchHeaders returns channels that close when the headers of an attempt of the session may have changed. They are nil
// if no attempt has headers with stored secrets.
func (s *session) watchHeaders(sn *state.Snapshot) (secretsChanged, keysChanged <-chan struct{}) {
	for _, sent := range s.hostsSent {
		if len(sent.secrets) > 0 {
			return sn.Secrets().Changed(), sn.WatchKeys()
		}
	}
	return nil, nil
}

// withStored returns the secrets of a task, which may be nil, with the variables of its stored secrets. It puts the task's headers into
// its assignment, and removes the rules from t, of which it must have a copy. The error says why the attempt cannot start.
func (s *session) withStored(sn *state.Snapshot, t *task.Task, own *task.Secrets, tokens identity.Tokens,
	a *ecsv1.Assignment) (_ *task.Secrets, err error) {
	if len(t.Spec.StoredSecrets) == 0 && t.Spec.Authority == "" {
		return own, nil
	}
	own = cmp.Or(own, new(task.Secrets))
	var headers *task.Headers
	own.Env, headers, err = secrets.ForAttempt(s.cfg.Seal, sn.Secrets(), t, own.Env, tokens)
	a.Headers, t.Spec.HeaderRules = wire.FromHeaders(headers), nil
	return own, err
}
