package state

import (
	"fmt"
	"time"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/version"
	ecsv1 "ecs/proto/ecs/v1"
)

// ToWire converts a command for the log. It adds the proposer's wall clock and the newest
// log version that this release supports. Stamp replaces that by the one in use.
func ToWire(c Command, now time.Time) *ecsv1.Command {
	m := &ecsv1.Command{Now: wire.FromTime(now), Rules: version.Log}
	switch c := c.(type) {
	case Submit:
		m.Kind = &ecsv1.Command_Submit{Submit: &ecsv1.Submit{
			Task:  wire.FromTask(c.Task),
			Node:  string(c.Node),
			Epoch: c.Epoch,
			Quota: int64(c.Quota),
		}}
	case Register:
		m.Kind = &ecsv1.Command_Register{Register: &ecsv1.Register{
			Node:    wire.FromNode(&c.Node),
			Running: wire.FromAttemptIDs(c.Running),
		}}
	case Place:
		m.Kind = &ecsv1.Command_Place{Place: &ecsv1.Place{Decisions: fromDecisions(c.Decisions)}}
	case Progress:
		m.Kind = &ecsv1.Command_Progress{Progress: &ecsv1.Progress{
			Disproves: c.Disproves,
			Token:     wire.FromAttemptID(c.AttemptID),
			Node:      string(c.Node),
			StartedAt: wire.FromTime(c.StartedAt),
		}}
	case Finish:
		m.Kind = &ecsv1.Command_Finish{Finish: &ecsv1.Finish{
			Token:     wire.FromAttemptID(c.AttemptID),
			Node:      string(c.Node),
			Result:    wire.FromResult(&c.Result),
			Bill:      wire.FromTimings(c.Timings),
			Disproves: c.Disproves,
			PassOn:    c.PassOn,
			StartedAt: wire.FromTime(c.StartedAt),
		}}
	case RevokePortLinks:
		m.Kind = &ecsv1.Command_RevokePortLinks{RevokePortLinks: string(c.Task)}
	case SetHosts:
		m.Kind = &ecsv1.Command_SetHosts{SetHosts: &ecsv1.SetHosts{Task: string(c.Task), Owner: c.Owner, AllowHosts: c.Hosts, After: c.After,
			ReplaceRules: c.ReplaceRules, HeaderRules: wire.FromHeaderRules(c.Rules)}}
	case SetSecret:
		m.Kind = &ecsv1.Command_SetSecret{SetSecret: c.toWire()}
	case MoveDeadline:
		m.Kind = &ecsv1.Command_MoveDeadline{MoveDeadline: &ecsv1.MoveDeadline{Task: string(c.Task), Owner: c.Owner, In: int64(c.In), OnlyLater: c.OnlyLater}}
	case Stop:
		m.Kind = &ecsv1.Command_Stop{Stop: &ecsv1.Stop{
			Task:    string(c.Task),
			Outcome: string(c.Outcome),
			Reason:  c.Reason,
			Owner:   c.Owner,
			Grace:   int64(c.Grace),
			Missed:  c.Missed,
		}}
	case LoseNode:
		m.Kind = &ecsv1.Command_LoseNode{LoseNode: &ecsv1.LoseNode{
			Node:  string(c.Node),
			Epoch: c.Epoch,
			Left:  c.Left,
			Lease: int64(c.Lease),
		}}
	case LoseAttempt:
		m.Kind = &ecsv1.Command_LoseAttempt{LoseAttempt: &ecsv1.LoseAttempt{
			Token:  wire.FromAttemptID(c.AttemptID),
			Reason: c.Reason,
		}}
	case SetNode:
		m.Kind = &ecsv1.Command_SetNode{SetNode: fromSetNode(c)}
	case Expire:
		m.Kind = &ecsv1.Command_Expire{Expire: &ecsv1.Expire{Tasks: toStrings(c.Tasks), Held: c.Held, Outage: c.Outage}}
	case Forget:
		m.Kind = &ecsv1.Command_Forget{Forget: &ecsv1.Forget{Tasks: toStrings(c.Tasks), Early: c.Early}}
	case NoteRead:
		m.Kind = &ecsv1.Command_NoteRead{NoteRead: &ecsv1.NoteRead{Tasks: toStrings(c.Tasks)}}
	case Prewarm:
		m.Kind = &ecsv1.Command_Wish{Wish: FromPrewarm(c)}
	case Resume:
		m.Kind = &ecsv1.Command_Resume{Resume: fromResume(c)}
	case Found:
		m.Kind = &ecsv1.Command_Found{Found: &ecsv1.Found{Cluster: c.Cluster}}
	case ForgetNodes:
		m.Kind = &ecsv1.Command_ForgetNodes{ForgetNodes: fromForgetNodes(c)}
	case RemoveDeliveries:
		m.Kind = &ecsv1.Command_RemoveDeliveries{RemoveDeliveries: fromRemoveDeliveries(c)}
	case MoveOutputs:
		m.Kind = &ecsv1.Command_MoveOutputs{MoveOutputs: fromMoveOutputs(c)}
	case NoteStoredOutput:
		m.Kind = &ecsv1.Command_NoteStoredOutput{NoteStoredOutput: &ecsv1.NoteStoredOutput{
			Task: string(c.Task), Attempt: int32(c.Attempt), Names: c.Names}}
	case NoteStoredFiles:
		m.Kind = &ecsv1.Command_NoteStoredFiles{NoteStoredFiles: &ecsv1.NoteStoredFiles{Of: string(c.Of), Files: wire.FromStoredFiles(&c.Files)}}
	case NoteStore:
		m.Kind = &ecsv1.Command_NoteStore{NoteStore: &ecsv1.NoteStore{Prepared: c.Prepared, Swept: c.Swept}}
	case RotateSigningKey:
		m.Kind = &ecsv1.Command_RotateSigningKey{RotateSigningKey: c.toWire()}
	case SetPools:
		m.Kind = &ecsv1.Command_SetPools{SetPools: c.toWire()}
	case ChangeSettings:
		m.Kind = &ecsv1.Command_ChangeSettings{ChangeSettings: &ecsv1.ChangeSettings{Set: c.Set, Unset: c.Unset, By: c.By}}
	case NoteLocalSettings:
		m.Kind = &ecsv1.Command_NoteLocalSettings{NoteLocalSettings: &ecsv1.NoteLocalSettings{Node: c.Node, Settings: fromLocalSettings(c.Settings), Members: c.Members}}
	case UseLogVersion:
		m.Kind = &ecsv1.Command_UseRules{UseRules: &ecsv1.UseRules{Rules: c.LogVersion, Version: c.Version}}
	default:
		accessToWire(c, m)
		gossipKeysToWire(c, m)
		batchToWire(c, m)
		scheduleToWire(c, m)
		imagesToWire(c, m)
		backupsToWire(c, m)
		pauseToWire(c, m)
	}
	return m
}

// FromPrewarm converts a prewarm request.
func FromPrewarm(w Prewarm) *ecsv1.Wish {
	return &ecsv1.Wish{Spec: wire.FromSpec(w.Spec), Count: uint32(max(0, w.Count)), Owner: w.Owner,
		SubmittedBy: w.SubmittedBy}
}

func toPrewarm(m *ecsv1.Wish) Prewarm {
	return Prewarm{Spec: wire.ToSpec(m.GetSpec()), Count: int(m.GetCount()), Owner: m.GetOwner(),
		SubmittedBy: m.GetSubmittedBy()}
}

// FromWire is the inverse of ToWire. An unknown kind of command is an error: a replica
// that skipped it would differ from the others, so it must stop.
func FromWire(m *ecsv1.Command) (Command, time.Time, error) {
	now := wire.ToTime(m.GetNow())
	switch k := m.GetKind().(type) {
	case *ecsv1.Command_Submit:
		return Submit{
			Task:  wire.ToTask(k.Submit.GetTask()),
			Node:  task.NodeID(k.Submit.GetNode()),
			Epoch: k.Submit.GetEpoch(),
			Quota: int(k.Submit.GetQuota()),
		}, now, nil
	case *ecsv1.Command_Register:
		c := Register{Running: wire.ToAttemptIDs(k.Register.GetRunning())}
		if n := wire.ToNode(k.Register.GetNode()); n != nil {
			c.Node = *n
		}
		return c, now, nil
	case *ecsv1.Command_Place:
		return Place{Decisions: toDecisions(k.Place.GetDecisions())}, now, nil
	case *ecsv1.Command_Progress:
		return Progress{
			AttemptID: wire.ToAttemptID(k.Progress.GetToken()),
			Node:      task.NodeID(k.Progress.GetNode()),
			StartedAt: wire.ToTime(k.Progress.GetStartedAt()),
			Disproves: k.Progress.GetDisproves(),
		}, now, nil
	case *ecsv1.Command_Finish:
		c := Finish{
			AttemptID: wire.ToAttemptID(k.Finish.GetToken()),
			Node:      task.NodeID(k.Finish.GetNode()),
			Timings:   wire.ToTimings(k.Finish.GetBill()),
			StartedAt: wire.ToTime(k.Finish.GetStartedAt()),
			Disproves: k.Finish.GetDisproves(),
			PassOn:    k.Finish.GetPassOn(),
		}
		if r := wire.ToResult(k.Finish.GetResult()); r != nil {
			c.Result = *r
		}
		return c, now, nil
	case *ecsv1.Command_RevokePortLinks:
		return RevokePortLinks{Task: task.ID(k.RevokePortLinks)}, now, nil
	case *ecsv1.Command_SetHosts:
		s := k.SetHosts
		return SetHosts{Task: task.ID(s.GetTask()), Owner: s.GetOwner(), Hosts: s.GetAllowHosts(), After: s.GetAfter(),
			ReplaceRules: s.GetReplaceRules(), Rules: wire.ToHeaderRules(s.GetHeaderRules())}, now, nil
	case *ecsv1.Command_SetSecret:
		return toSetSecret(k.SetSecret), now, nil
	case *ecsv1.Command_MoveDeadline:
		d := k.MoveDeadline
		return MoveDeadline{Task: task.ID(d.GetTask()), Owner: d.GetOwner(), In: time.Duration(d.GetIn()), OnlyLater: d.GetOnlyLater()}, now, nil
	case *ecsv1.Command_Stop:
		return Stop{
			Task:    task.ID(k.Stop.GetTask()),
			Outcome: task.Outcome(k.Stop.GetOutcome()),
			Reason:  k.Stop.GetReason(),
			Owner:   k.Stop.GetOwner(),
			Grace:   time.Duration(k.Stop.GetGrace()),
			Missed:  k.Stop.GetMissed(),
		}, now, nil
	case *ecsv1.Command_LoseNode:
		return LoseNode{
			Node:  task.NodeID(k.LoseNode.GetNode()),
			Epoch: k.LoseNode.GetEpoch(),
			Left:  k.LoseNode.GetLeft(),
			Lease: time.Duration(k.LoseNode.GetLease()),
		}, now, nil
	case *ecsv1.Command_LoseAttempt:
		return LoseAttempt{
			AttemptID: wire.ToAttemptID(k.LoseAttempt.GetToken()),
			Reason:    k.LoseAttempt.GetReason(),
		}, now, nil
	case *ecsv1.Command_SetNode:
		return toSetNode(k.SetNode), now, nil
	case *ecsv1.Command_Expire:
		e := k.Expire
		return Expire{Tasks: toIDs(e.GetTasks()), Held: e.GetHeld(), Outage: e.GetOutage()}, now, nil
	case *ecsv1.Command_Forget:
		return Forget{Tasks: toIDs(k.Forget.GetTasks()), Early: k.Forget.GetEarly()}, now, nil
	case *ecsv1.Command_NoteRead:
		return NoteRead{Tasks: toIDs(k.NoteRead.GetTasks())}, now, nil
	case *ecsv1.Command_Wish:
		return toPrewarm(k.Wish), now, nil
	case *ecsv1.Command_Resume:
		return toResume(k.Resume), now, nil
	case *ecsv1.Command_Found:
		return Found{Cluster: k.Found.GetCluster()}, now, nil
	case *ecsv1.Command_ForgetNodes:
		return toForgetNodes(k.ForgetNodes), now, nil
	case *ecsv1.Command_RemoveDeliveries:
		return toRemoveDeliveries(k.RemoveDeliveries), now, nil
	case *ecsv1.Command_MoveOutputs:
		return toMoveOutputs(k.MoveOutputs), now, nil
	case *ecsv1.Command_NoteStoredOutput:
		note := k.NoteStoredOutput
		return NoteStoredOutput{Task: task.ID(note.GetTask()), Attempt: int(note.GetAttempt()), Names: note.GetNames()}, now, nil
	case *ecsv1.Command_NoteStoredFiles:
		c := NoteStoredFiles{Of: task.ID(k.NoteStoredFiles.GetOf())}
		if files := wire.ToStoredFiles(k.NoteStoredFiles.GetFiles()); files != nil {
			c.Files = *files
		}
		return c, now, nil
	case *ecsv1.Command_NoteStore:
		return NoteStore{Prepared: k.NoteStore.GetPrepared(), Swept: k.NoteStore.GetSwept()}, now, nil
	case *ecsv1.Command_RotateSigningKey:
		return toRotateSigningKey(k.RotateSigningKey), now, nil
	case *ecsv1.Command_SetPools:
		return SetPools{Pools: wire.ToPools(k.SetPools.GetPools())}, now, nil
	case *ecsv1.Command_ChangeSettings:
		return ChangeSettings{Set: k.ChangeSettings.GetSet(), Unset: k.ChangeSettings.GetUnset(), By: k.ChangeSettings.GetBy()}, now, nil
	case *ecsv1.Command_NoteLocalSettings:
		n := k.NoteLocalSettings
		return NoteLocalSettings{Node: n.GetNode(), Settings: toLocalSettings(n.GetSettings()), Members: n.GetMembers()}, now, nil
	case *ecsv1.Command_UseRules:
		return UseLogVersion{LogVersion: k.UseRules.GetRules(), Version: k.UseRules.GetVersion()}, now, nil
	}
	if c := accessFromWire(m); c != nil {
		return c, now, nil
	}
	if c := gossipKeysFromWire(m); c != nil {
		return c, now, nil
	}
	if c := batchFromWire(m); c != nil {
		return c, now, nil
	}
	if c := scheduleFromWire(m); c != nil {
		return c, now, nil
	}
	if c := pauseFromWire(m); c != nil {
		return c, now, nil
	}
	if c := backupsFromWire(m); c != nil {
		return c, now, nil
	}
	if c := imagesFromWire(m); c != nil {
		return c, now, nil
	}
	return nil, now, fmt.Errorf("unknown command %T: it needs a later version of ECS", m.GetKind())
}

func fromDecisions(decisions []Decision) []*ecsv1.Decision {
	out := make([]*ecsv1.Decision, len(decisions))
	for i, d := range decisions {
		out[i] = &ecsv1.Decision{
			Task:    string(d.Task),
			Attempt: int32(d.Attempt),
			Node:    string(d.Node),
			Epoch:   d.Epoch,
			Queued:  int64(d.Queued),
		}
	}
	return out
}

func toDecisions(messages []*ecsv1.Decision) []Decision {
	out := make([]Decision, len(messages))
	for i, m := range messages {
		out[i] = Decision{
			Task:    task.ID(m.GetTask()),
			Attempt: int(m.GetAttempt()),
			Node:    task.NodeID(m.GetNode()),
			Epoch:   m.GetEpoch(),
			Queued:  time.Duration(m.GetQueued()),
		}
	}
	return out
}

func fromSetNode(c SetNode) *ecsv1.SetNode {
	m := &ecsv1.SetNode{Node: string(c.Node), Epoch: c.Epoch, ExpireSetAside: c.ExpireSetAside}
	if c.Description != nil {
		m.Description = wire.FromNode(c.Description)
	}
	if c.Drain != nil {
		m.HasDrain, m.Drain = true, *c.Drain
	}
	if c.Unfit != nil {
		m.HasUnfit, m.Unfit = true, *c.Unfit
	}
	return m
}

func toSetNode(m *ecsv1.SetNode) SetNode {
	c := SetNode{Node: task.NodeID(m.GetNode()), Epoch: m.GetEpoch(), ExpireSetAside: m.GetExpireSetAside()}
	if m.GetDescription() != nil {
		c.Description = wire.ToNode(m.GetDescription())
	}
	if m.GetHasDrain() {
		c.Drain = new(m.GetDrain())
	}
	if m.GetHasUnfit() {
		c.Unfit = new(m.GetUnfit())
	}
	return c
}

func fromForgetNodes(c ForgetNodes) *ecsv1.ForgetNodes {
	m := &ecsv1.ForgetNodes{}
	for _, n := range c.Nodes {
		m.Nodes = append(m.Nodes, &ecsv1.GoneNode{Node: string(n.Node), Epoch: n.Epoch})
	}
	return m
}

func toForgetNodes(m *ecsv1.ForgetNodes) ForgetNodes {
	var c ForgetNodes
	for _, n := range m.GetNodes() {
		c.Nodes = append(c.Nodes, GoneNode{Node: task.NodeID(n.GetNode()), Epoch: n.GetEpoch()})
	}
	return c
}

func fromResume(c Resume) *ecsv1.Resume {
	m := &ecsv1.Resume{Tasks: toStrings(c.Tasks)}
	for _, w := range c.Waited {
		m.Waited = append(m.Waited, &ecsv1.Waited{Task: string(w.Task), Attempt: int32(w.Attempt)})
	}
	return m
}

func toResume(m *ecsv1.Resume) Resume {
	c := Resume{Tasks: toIDs(m.GetTasks())}
	for _, w := range m.GetWaited() {
		c.Waited = append(c.Waited, Waited{Task: task.ID(w.GetTask()), Attempt: int(w.GetAttempt())})
	}
	return c
}

func toStrings(ids []task.ID) []string {
	out := make([]string, len(ids))
	for i, id := range ids {
		out[i] = string(id)
	}
	return out
}

func toIDs(names []string) []task.ID {
	out := make([]task.ID, len(names))
	for i, name := range names {
		out[i] = task.ID(name)
	}
	return out
}
