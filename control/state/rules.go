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
	rulesBackOffLost   = 1
	rulesFailedQuota   = 2
	rulesStopReason    = 3
	rulesMultiUseToken = 3
	rulesFreeMoves     = 4
	rulesBackupRole    = 4
	rulesPids          = 5
	rulesMoreResults   = 5
	rulesGrace         = 5
	rulesTeams         = 5
	rulesCeilings      = 7
)

// RulesLabels are the first rules with constraints, isolation and SetNode.Description.
const RulesLabels = 6

// RulesFilesTar are the first rules in which a task has a tar of files and a pull policy.
const RulesFilesTar = 7

// UseRules switches the cluster to newer rules, for good. The proposer has checked that
// every control node supports them. Older rules change nothing.
type UseRules struct {
	Rules   uint32
	Version string // of the proposing control node, for people
}

func (cmd UseRules) apply(c *change) Outcome {
	if cmd.Rules <= c.inUse.rules {
		return Outcome{Existed: true}
	}
	c.inUse = rulesInUse{rules: cmd.Rules, version: cmd.Version}
	return Outcome{}
}

// rulesInUse are the rules that the cluster was last switched to.
type rulesInUse struct {
	rules   uint32 // 0: never switched
	version string // of ECS, which introduced them
}

// Rules are the rules in use. New commands are decided by them, and snapshots and
// messages contain only what they define.
func (sn *Snapshot) Rules() uint32 { return version.KnownRules(sn.inUse.rules) }

// RulesVersion is the version of ECS that introduced the rules in use, for people; empty
// for the rules of the first release.
func (sn *Snapshot) RulesVersion() string { return sn.inUse.version }

// Stamp sets the rules by which a command is decided: those in use. The switch to newer
// rules has the new number, so that a node that does not support them refuses it.
// What a command has beyond these rules is dropped.
func Stamp(m *ecsv1.Command, inUse uint32) {
	m.Rules = max(inUse, m.GetUseRules().GetRules())
	if r := m.GetFinish().GetResult(); r != nil && inUse < rulesMoreResults {
		dropNewer(r)
	}
	if stop := m.GetStop(); stop != nil && inUse < rulesGrace {
		stop.Grace = 0
	}
	if t := m.GetSubmit().GetTask(); t != nil && inUse < rulesCeilings {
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
func errTooOld(rules uint32, by string) error {
	if by == "" {
		by = "the version that the other control nodes run"
	}
	return fmt.Errorf("the cluster uses rules %d, but this version (%s) supports only rules up to %d: install %s or a later version on this node; "+
		"its data stays as it is", rules, version.String(), version.Rules, by)
}

// ErrRulesPending refuses a feature that needs rules newer than those in use.
func ErrRulesPending(what string) error {
	return &task.Error{Code: task.CodeUpgrade, Message: what + " takes rules that are not in use yet: finish the upgrade of all control nodes, " +
		"then run `ecsctl cluster upgrade finalize` or wait until that happens by itself"}
}
