package state

import (
	"fmt"

	"ecs/internal/task"
	"ecs/internal/version"
	ecsv1 "ecs/proto/ecs/v1"
)

// The rules are the version of the state machine. A command is applied by the rules that
// its proposer stamped on it, so that an old log entry always has the same effect. Every
// change of behaviour gets a new number. version.Rules has the list.
const (
	logVersionBackOffLost   = 1
	logVersionFailedQuota   = 2
	logVersionStopReason    = 3
	logVersionMultiUseToken = 3
	logVersionFreeMoves     = 4
	logVersionBackupRole    = 4
	logVersionPids          = 5
	logVersionMoreResults   = 5
	logVersionGrace         = 5
	logVersionTeams         = 5
	logVersionCeilings      = 7
)

// LogVersionLabels are the first rules with constraints, isolation and SetNode.Description.
const LogVersionLabels = 6

// LogVersionFilesTar are the first rules in which a task has a tar of files and a pull policy.
const LogVersionFilesTar = 7

// UseLogVersion switches the cluster to newer rules, for good. The proposer has checked that
// every control node supports them. Older rules change nothing.
type UseLogVersion struct {
	LogVersion uint32
	Version    string // of the proposing control node, for people
}

func (cmd UseLogVersion) apply(c *change) Outcome {
	if cmd.LogVersion <= c.inUse.logVersion {
		return Outcome{Existed: true}
	}
	c.inUse = logVersionInUse{logVersion: cmd.LogVersion, version: cmd.Version}
	return Outcome{}
}

// logVersionInUse are the rules that the cluster was last switched to.
type logVersionInUse struct {
	logVersion uint32 // 0: never switched
	version    string // of ECS, which introduced them
}

// LogVersion are the rules in use. New commands are decided by them, and snapshots and
// messages contain only what they define.
func (sn *Snapshot) LogVersion() uint32 { return version.KnownLog(sn.inUse.logVersion) }

// LogVersionRelease is the version of ECS that introduced the rules in use, for people; empty
// for the rules of the first release.
func (sn *Snapshot) LogVersionRelease() string { return sn.inUse.version }

// Stamp sets the rules by which a command is decided: those in use. The switch to newer
// rules has the new number, so that a node that does not support them refuses it.
// What a command has beyond these rules is dropped.
func Stamp(m *ecsv1.Command, inUse uint32) {
	m.Rules = max(inUse, m.GetUseRules().GetRules())
	if r := m.GetFinish().GetResult(); r != nil && inUse < logVersionMoreResults {
		dropNewer(r)
	}
	if stop := m.GetStop(); stop != nil && inUse < logVersionGrace {
		stop.Grace = 0
	}
	if t := m.GetSubmit().GetTask(); t != nil && inUse < logVersionCeilings {
		t.Repository = ""
	}
}

// dropNewer removes from a result what rules older than 5 don't have.
func dropNewer(r *ecsv1.Result) {
	r.ImageUser, r.Usage = "", nil
	if o := r.GetOutputs(); o != nil {
		o.LeftOut, o.LeftOutCount = nil, 0
	}
	r.StopExitCode, r.Exceeded = nil, ""
	for _, s := range []*ecsv1.Stream{r.GetStdout(), r.GetStderr()} {
		if s != nil {
			s.Tail = nil
		}
	}
}

// errTooOld is the error of a version that does not support the cluster's rules.
func errTooOld(logVersion uint32, by string) error {
	if by == "" {
		by = "the version that the other control nodes run"
	}
	return fmt.Errorf("the cluster uses rules %d, but this version (%s) supports only rules up to %d: install %s or a later version on this node; "+
		"its data stays as it is", logVersion, version.String(), version.Log, by)
}

// ErrLogVersionPending refuses a feature that needs rules newer than those in use.
func ErrLogVersionPending(what string) error {
	return &task.Error{Code: task.CodeUpgrade, Message: what + " takes rules that are not in use yet: finish the upgrade of all control nodes, " +
		"then run `ecsctl cluster upgrade finalize` or wait until that happens by itself"}
}
