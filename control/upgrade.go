package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/gossip"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/version"
	protoapi "ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

// DefaultFinalizeAfter is how long all control nodes must run a new version before its
// rules are switched on automatically. Until then a downgrade is possible.
const DefaultFinalizeAfter = time.Hour

// announcements are the versions and rules that control nodes have published in gossip,
// and since when.
type announcements struct {
	mu   sync.Mutex
	byID map[string]announced
}

type announced struct {
	name       string
	version    string
	logVersion uint32
	since      time.Time
}

// note records what gossip shows. An absent node keeps its entry: it returns with the
// same version, or gets a new entry.
func (a *announcements) note(members []gossip.Member, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byID == nil {
		a.byID = make(map[string]announced)
	}
	for _, m := range members {
		next := announced{name: m.Name, version: m.Version, logVersion: version.KnownLog(m.LogVersion), since: now}
		if old := a.byID[m.ID]; m.Role == roleControl && (old.version != next.version || old.logVersion != next.logVersion) {
			a.byID[m.ID] = next
		}
	}
}

func (a *announcements) of(id string) announced {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.byID[id]
}

// Upgrade describes the rules in use and the next step of an upgrade, as this node sees
// them.
func (s *Server) Upgrade(context.Context) protoapi.Upgrade {
	members := s.members.Snapshot()
	s.announced.note(members, time.Now())
	shown := make(map[string]gossip.Member)
	for _, m := range members {
		shown[m.ID] = m
	}
	sn := s.store.Snapshot()
	u := protoapi.Upgrade{Rules: sn.LogVersion(), RulesVersion: sn.LogVersionRelease(), Known: version.Log}
	since, missing := s.started, false
	for _, v := range s.replica.Voters() {
		_, seen := shown[v.ID]
		word := s.announced.of(v.ID)
		u.Nodes = append(u.Nodes, protoapi.UpgradeNode{ID: v.ID, Name: word.name, Role: roleControl, Version: word.version, Rules: word.logVersion, Seen: seen})
		u.Known = min(u.Known, word.logVersion)
		missing = missing || !seen
		if word.since.After(since) {
			since = word.since
		}
	}
	for n := range sn.Nodes() {
		m, seen := shown[string(n.ID)]
		if !seen && n.Status == task.Left {
			continue // it has left
		}
		agent := protoapi.UpgradeNode{ID: string(n.ID), Name: n.Name, Role: roleAgent, Version: n.Version, Seen: seen}
		if seen { // the replicated state has the version at registration; the session may have been resumed by a newer one
			agent.Version, agent.Rules = m.Version, version.KnownLog(m.LogVersion)
		}
		u.Nodes = append(u.Nodes, agent)
	}
	if u.Known > u.Rules && !missing && s.cfg.FinalizeAfter > 0 {
		u.FinalizeAt = since.Add(s.cfg.FinalizeAfter).UTC()
	}
	u.Reversible = newestControl(u).Rules > u.Rules
	u.Next = nextStep(u)
	return u
}

// finalizeUpgrades switches to newer rules automatically while this node leads. It checks
// at intervals, because in a large cluster members change often.
func (s *Server) finalizeUpgrades(ctx context.Context) error {
	for {
		if at := s.Upgrade(ctx).FinalizeAt; !at.IsZero() && !time.Now().Before(at) {
			if err := s.finalize(ctx); err != nil && ctx.Err() == nil {
				s.cfg.Log.Warn("can't switch to newer rules yet; retrying", "err", err)
			}
		}
		if err := s.pause(ctx, checkInterval); err != nil {
			return err
		}
	}
}

// finalize switches to the newest rules that every control node supports. It does so in a
// Turn, so that no older node can join in between.
func (s *Server) finalize(ctx context.Context) error {
	return s.replica.Reconfigure(ctx, func(*replica.Turn) error {
		u := s.Upgrade(ctx)
		if obstacle := upgradeObstacle(u); obstacle != "" {
			return &task.Error{Code: task.CodeUpgrade, Message: obstacle}
		}
		if u.Known <= u.Rules {
			return nil
		}
		out, err := s.replica.Propose(ctx, state.UseLogVersion{LogVersion: u.Known, Version: s.cfg.Version})
		if err == nil {
			err = out.Err
		}
		if err != nil {
			return fmt.Errorf("switch to rules %d: %w", u.Known, err)
		}
		s.cfg.Log.Info("switched to newer rules: a downgrade to the previous version is no longer possible", "rules", u.Known, "before", u.Rules)
		s.cfg.Audit.Note(ctx, "upgrade finalized", slog.Uint64("rules", uint64(u.Known)), slog.Uint64("before", uint64(u.Rules)))
		return nil
	})
}

// gossipDelay is how long gossip may take to show the new version of a node that has just
// restarted.
const gossipDelay = 3 * time.Second

// finalizeOnRequest is finalize for an operator. It waits for gossip, because operators
// call it as soon as the last node is ready.
func (s *Server) finalizeOnRequest(ctx context.Context) error {
	for end := time.Now().Add(gossipDelay); ; {
		changed := s.members.Changed()
		left := time.Until(end)
		if upgradeObstacle(s.Upgrade(ctx)) == "" || left <= 0 {
			return s.finalize(ctx)
		}
		if err := s.pause(ctx, left, changed); err != nil {
			return err
		}
	}
}

// FinalizeUpgrade makes the leader switch to the newest rules that all control nodes
// support.
func (s *Server) FinalizeUpgrade(ctx context.Context) error {
	if _, leading, _ := s.replica.Leadership(); leading {
		err := s.finalizeOnRequest(ctx)
		if errors.Is(err, replica.ErrNotLeader) {
			return errNoLeader
		}
		return err
	}
	client, err := s.leaderClient()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	answer, err := client.Upgrade(ctx, &ecsv1.UpgradeRequest{})
	if status.Code(err) == codes.Unimplemented {
		id, _ := s.replica.Leader()
		return &task.Error{Code: task.CodeUpgrade,
			Message: fmt.Sprintf("the leader, control node %s, runs an older version: install version %s on it first", id, s.cfg.Version)}
	}
	if err != nil {
		return fmt.Errorf("ask the leader to finalize the upgrade: %w", err)
	}
	if refusal := wire.ToError(answer.GetRefusal()); refusal != nil {
		return refusal
	}
	return s.Sync(ctx) // so that the caller sees the new rules on this node
}

// Upgrade implements rpc.PeersServer.
func (p *peerServer) Upgrade(ctx context.Context, _ *ecsv1.UpgradeRequest) (*ecsv1.UpgradeAnswer, error) {
	if err := p.authorize(ctx); err != nil {
		return nil, err
	}
	refusal, err := asRefusal(p.s.finalizeOnRequest(ctx))
	if err != nil {
		return nil, err
	}
	answer := &ecsv1.UpgradeAnswer{Rules: p.s.store.Snapshot().LogVersion()}
	if refusal != nil {
		answer.Refusal = wire.FromError(refusal)
	}
	return answer, nil
}

// checkRules refuses a joining control node that does not support the rules in use.
func (s *Server) checkRules(id string, req *ecsv1.JoinRequest) error {
	sn, known := s.store.Snapshot(), version.KnownLog(req.GetRules())
	if known >= sn.LogVersion() {
		return nil
	}
	// The first release publishes its version only in gossip.
	theirs := cmp.Or(req.GetVersion(), s.announced.of(id).version, "an early one")
	return membershipError("node %s runs version %s, which supports rules up to %d, but the cluster uses rules %d since version %s: install version %s on the node",
		id, theirs, known, sn.LogVersion(), sn.LogVersionRelease(), s.cfg.Version)
}
