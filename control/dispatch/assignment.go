package dispatch

import (
	"cmp"
	"context"
	"maps"
	"strconv"
	"time"

	"ecs/control/auth/revoked"
	"ecs/control/state"
	"ecs/control/store/images/login"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// assignment returns the message that assigns an attempt to the session's agent. If there can be
// none, it returns the result with which the attempt ends instead.
func (s *session) assignment(sn *state.Snapshot, t *task.Task, attempt task.AttemptID) (*ecsv1.ControlMessage, *task.Result) {
	if why := revoked.WhyTask(sn, t); why != "" {
		return nil, &task.Result{Outcome: task.StartFailed, Blame: task.BlameTask, Reason: why}
	}
	sent := *t
	a := &ecsv1.Assignment{Token: wire.FromAttemptID(attempt), Cid: t.CID, Owner: t.Owner, Trace: t.Trace}
	secrets, err := s.secretsOf(sn, t)
	var variables []string
	if b := sn.Batch(t.Batch); b != nil && err == nil {
		variables, err = s.cfg.Batches.Variables(sn, b, t.ID)
		a.Paced = b.Rate > 0
		s.withImagePin(sn, b, &sent.Spec, a)
	}
	if err != nil {
		s.cfg.Logger.Error("can't decrypt a task's secrets: check that all control nodes have the same seal key",
			"task", t.ID, "attempt", attempt.Attempt, "cid", t.CID, "owner", t.Owner, "err", err)
		return nil, &task.Result{Outcome: task.StartFailed, Blame: task.BlameTask, Reason: "its secrets, input or files could not be decrypted: the control nodes need the seal key with which it was submitted"}
	}
	a.ImageKey = string(sn.Images().Key(t.Owner, t.Spec.Stored.Digest))
	sent.Spec.Timeouts.Run += t.Spec.PauseAllowance()
	_, failed := t.Failures()
	sent.Spec.ProgramRetries = max(0, t.Spec.ProgramRetries-failed) // the agent keeps more of an attempt that another may follow
	if secrets != nil && t.Spec.Stored.Saved {                      // the saved files have replaced its first image and its input
		secrets = &task.Secrets{Env: secrets.Env}
	}
	tokens, err := s.withTokens(sn, t, a)
	if err == nil {
		secrets, err = s.withStored(sn, &sent, secrets, tokens, a)
	}
	if err != nil {
		return nil, &task.Result{Outcome: task.StartFailed, Blame: task.BlameTask, Reason: err.Error()}
	}
	// These variables are not in the task's record, so neither a fork nor a committed image inherits them.
	variables = append(variables, "ECS_TASK_ID="+string(t.ID), "ECS_ATTEMPT="+strconv.Itoa(attempt.Attempt))
	variables = append(variables, s.cfg.Issuer.Variables(t)...)
	sent.Spec.Env = withVariables(t.Spec.Env, secrets, variables)
	if secrets != nil {
		sent.Spec.ShowInput(secrets)
		a.Secrets = wire.FromSecrets(secrets)
		sent.Spec.Secrets = nil
	}
	if !sn.KeyIsRevoked(t) {
		a.Secrets = s.withLogin(sn, a.Secrets, t.Owner, t.Spec.PinnedImage())
	}
	if sent.Spec.FilesTarSize > 0 && lacking(&sent, s.logVersion) != "" {
		sent.Spec = withListedFiles(sent.Spec)
	}
	if b := sn.Batch(t.Batch); b != nil && b.TimeZone != "" {
		isSent := func(path string) bool { return s.cfg.Batches.SendsFile(b, path) }
		setTimeZone(&sent.Spec, a.GetSecrets().GetEnv(), b.TimeZone, isSent)
	}
	if lacks := lacking(&sent, s.logVersion); lacks != "" {
		return nil, &task.Result{Outcome: task.Interrupted, Blame: task.BlameNode, Reason: "the agent's version can't " + lacks + ": install a newer one on it"}
	}
	if t.Batch != "" { // nobody knows yet when the batch ends, so the agent is told later to delete the output
		sent.Spec.Retention = outputRetention(sn, t, time.Now())
	}
	a.Spec = wire.FromSpec(sent.Spec)
	if folder, ok := s.cfg.Objects.Folder(t.ID); ok {
		a.ObjectStore, a.ObjectFolder = s.cfg.Objects.URL(), folder.Path
	}
	return &ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Assignment{Assignment: a}}, nil
}

// withLogin adds the owner's stored login for an image's registry to secrets that have none. They may be nil.
func (s *session) withLogin(sn *state.Snapshot, secrets *ecsv1.Secrets, owner, image string) *ecsv1.Secrets {
	if secrets.GetHasAuth() {
		return secrets
	}
	auth, err := login.For(s.cfg.Seal, sn, s.node, owner, image)
	if err != nil {
		s.cfg.Logger.Error("can't decrypt stored registry credentials: check that all control nodes have the same seal key", "owner", owner, "err", err)
	}
	if auth == nil {
		return secrets
	}
	secrets = cmp.Or(secrets, new(ecsv1.Secrets))
	secrets.HasAuth, secrets.Username, secrets.Password = true, auth.Username, auth.Password
	return secrets
}

// secretsOf decrypts the secrets of a task, or returns nil if it has none. An item has those of its
// batch, and may have an input and variables of its own.
func (s *session) secretsOf(sn *state.Snapshot, t *task.Task) (shared *task.Secrets, err error) {
	if b := sn.Batch(t.Batch); b != nil {
		if shared, err = s.secretsOf(sn, b.Template); err != nil {
			return nil, err
		}
	}
	if len(t.Spec.Secrets) == 0 {
		return shared, nil
	}
	own, err := s.cfg.OpenSecrets(t.ID, t.Spec.Secrets)
	if shared == nil {
		return &own, err
	}
	if len(own.Stdin) > 0 || t.Spec.StdinSize == 0 { // an item that has only variables of its own keeps the input of its batch
		shared.Stdin = own.Stdin
	}
	shared.Env = task.WithVariables(shared.Env, own.Env)
	return shared, err
}

// sync sends every assignment, identity token, list of hosts and stop that the agent does not know yet. stopped has
// the stops that were sent, with their grace, which can be shortened. It returns the attempts
// that it can't send, with the results that they must end with.
func (s *session) sync(sn *state.Snapshot, stopped map[task.AttemptID]time.Duration) (failed map[task.AttemptID]task.Result, err error) {
	failed, present := make(map[task.AttemptID]task.Result), make(map[task.AttemptID]bool)
	for t := range sn.On(s.node) {
		attempt := t.Live().AttemptID(t.ID)
		present[attempt] = true
		if t.Spec.AwaitFiles {
			s.supplied[attempt] = true
		}
		if !s.sent[attempt] {
			if attempt.Epoch != s.epoch {
				continue // it belongs to an older registration, and its loss is being committed
			}
			if t.Recovery != "" {
				continue // this cluster has not placed it, and an agent's claim must not earn it the task's secrets
			}
			if err := s.heartbeatFirst(); err != nil {
				return nil, err
			}
			assignment, failure := s.assignment(sn, t, attempt)
			if failure != nil {
				s.sent[attempt], failed[attempt] = true, *failure
				continue
			}
			// Log before Send, so that the agent's lines about the attempt have later times.
			s.cfg.Logger.Info("attempt assigned", "task", t.ID, "attempt", attempt.Attempt, "cid", t.CID, "owner", t.Owner, "agent", s.node)
			if err := s.stream.Send(s.message(assignment)); err != nil {
				return nil, err
			}
			s.sent[attempt], s.hostsSent[attempt] = true, hostsOf(sn, t, s.tokens.byAttempt[attempt])
			s.assignmentSent(attempt, &t.Spec)
		}
		tokens, err := s.syncTokens(sn, t, attempt)
		if err != nil {
			return nil, err
		}
		if err := s.syncHosts(sn, t, attempt, tokens); err != nil {
			return nil, err
		}
		if recall := s.recalled.next(t, attempt, s.logVersion); recall != nil {
			if err := s.stream.Send(s.message(recall)); err != nil {
				return nil, err
			}
		}
		if grace, sent := stopped[attempt]; t.StopAs != "" && (!sent || grace != t.StopGrace) {
			stopped[attempt] = t.StopGrace
			if err := s.stream.Send(s.message(&ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Stop{Stop: &ecsv1.StopAttempt{
				Token: wire.FromAttemptID(attempt), Outcome: string(t.StopAs), Reason: t.StopReason, Grace: int64(t.StopGrace)}}})); err != nil {
				return nil, err
			}
		}
	}
	for attempt := range s.supplied {
		if present[attempt] {
			continue
		}
		delete(s.supplied, attempt)
		if err := s.stopWaiting(sn.Task(attempt.Task), attempt); err != nil {
			return nil, err
		}
	}
	maps.DeleteFunc(s.sent, func(attempt task.AttemptID, _ bool) bool { return !present[attempt] })
	maps.DeleteFunc(s.recalled, func(attempt task.AttemptID, _ bool) bool { return !present[attempt] })
	maps.DeleteFunc(stopped, func(attempt task.AttemptID, _ time.Duration) bool { return !present[attempt] })
	maps.DeleteFunc(s.hostsSent, func(attempt task.AttemptID, _ sentHosts) bool { return !present[attempt] })
	s.tokens.keepOnly(present)
	return failed, nil
}

// stopWaiting stops an attempt that the leader may have ended because its files can't be sent. The agent would
// otherwise wait another minute for them, while its place is given to one item after the other. t may be nil.
func (s *session) stopWaiting(t *task.Task, attempt task.AttemptID) error {
	if t == nil || t.Result == nil || t.Result.Outcome != task.StartFailed {
		return nil
	}
	return s.stream.Send(s.message(&ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Stop{Stop: &ecsv1.StopAttempt{
		Token: wire.FromAttemptID(attempt), Outcome: string(task.StartFailed), Reason: t.Result.Reason}}}))
}

// fail ends an attempt that was never sent to the agent.
func (s *session) fail(ctx context.Context, attempt task.AttemptID, result task.Result) error {
	report := state.Finish{AttemptID: attempt, Node: s.node, Result: result}
	_, err := s.cfg.Log.Propose(ctx, s.cfg.Failures.Complete(s.cfg.Snapshot(), report, false, time.Now()))
	return err
}
