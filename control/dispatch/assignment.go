package dispatch

import (
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// assignment returns the message that assigns an attempt to the session's agent. If there can be
// none, it returns the result with which the attempt ends instead.
func (s *session) assignment(t *task.Task, tok task.AttemptID) (*ecsv1.ControlMessage, *task.Result) {
	spec := t.Spec
	a := &ecsv1.Assignment{Token: wire.FromAttemptID(tok), Cid: t.CID, Owner: t.Owner, Trace: t.Trace}
	if len(spec.Secrets) > 0 {
		secrets, err := s.cfg.OpenSecrets(t.ID, spec.Secrets)
		if err != nil {
			s.cfg.Logger.Error("can't decrypt a task's secrets: check that all control nodes have the same seal key",
				"task", t.ID, "attempt", tok.Attempt, "cid", t.CID, "owner", t.Owner, "err", err)
			return nil, &task.Result{Outcome: task.StartFailed, Reason: "its secrets, input or files could not be decrypted: the control nodes need the seal key with which it was submitted"}
		}
		spec.ShowInput(&secrets)
		a.Secrets = wire.FromSecrets(&secrets)
		spec.Secrets = nil
	}
	if s.logVersion < state.LogVersionFilesTar && spec.FilesTarSize > 0 {
		spec = withListedFiles(spec)
	}
	if lacks := lacking(&spec, s.logVersion); lacks != "" {
		return nil, &task.Result{Outcome: task.Interrupted, Reason: "the agent's version can't " + lacks + ": install a newer one on it"}
	}
	a.Spec = wire.FromSpec(spec)
	return &ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Assignment{Assignment: a}}, nil
}

// lacking returns what a task needs and an agent of these rules would ignore, or "". Another one may
// run it.
func lacking(s *task.Spec, logVersion uint32) string {
	switch {
	case logVersion < state.LogVersionFilesTar && s.Pull != "":
		return "follow a task's pull policy (pull)"
	case logVersion < state.LogVersionFilesTar && s.FilesTarSize > 0:
		return "unpack a tar of files that has links, empty directories, or more than a few small files (files_tar)"
	case logVersion < state.LogVersionLabels && s.Isolation != "":
		return "run a task in gVisor (isolation)"
	case logVersion >= 5:
		return ""
	case s.AwaitFiles:
		return "receive files for a task (await_files)"
	case s.Resources.Disk > 0:
		return "limit what a task writes (resources.disk)"
	}
	return ""
}
