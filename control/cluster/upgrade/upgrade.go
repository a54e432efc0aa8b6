// Package upgrade switches the cluster to a newer log version once every control node supports it.
// It tells operators the next step of an upgrade, and refuses tasks and nodes that don't fit the
// log version in use. The HTTP API calls the log version "rules".
package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/control/peer"
	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/gossip"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/internal/version"
	"ecs/internal/wait"
	protoapi "ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

const (
	roleControl = string(pki.RoleControl)
	roleAgent   = string(pki.RoleAgent)

	// DefaultFinalizeAfter is the default of Config.FinalizeAfter in ecs-control.
	DefaultFinalizeAfter = time.Hour
	// checkInterval is how often the leader checks whether it is time to switch.
	checkInterval = 5 * time.Second
)

// Config configures an Upgrader. Only Audit may be nil.
type Config struct {
	Version string // this node's release
	// FinalizeAfter is how long all control nodes must have run a new release before the leader
	// switches by itself. Until then a downgrade is possible. With 0 it waits for a request.
	FinalizeAfter func() time.Duration
	Raft          *replica.Node
	Gossip        *gossip.Members
	Peers         *peer.Client
	Log           *slog.Logger
	Audit         *telemetry.Audit
}

// Upgrader knows which log versions the nodes support, and switches to a newer one.
type Upgrader struct {
	cfg     Config
	started time.Time

	mu   sync.Mutex
	byID map[string]announced
}

// announced is what a control node publishes in gossip, and since when it has done so.
type announced struct {
	name       string
	version    string
	logVersion uint32
	since      time.Time
}

// New returns an Upgrader.
func New(cfg Config) *Upgrader {
	return &Upgrader{cfg: cfg, started: time.Now(), byID: make(map[string]announced)}
}

// Watch records the versions that control nodes publish in gossip, until ctx ends. Every node
// runs it, so that a new leader knows for how long a release has been running.
func (up *Upgrader) Watch(ctx context.Context) error {
	for {
		changed := up.cfg.Gossip.ControlsChanged()
		up.note(up.cfg.Gossip.Controls(), time.Now())
		if err := wait.Signal(ctx, changed); err != nil {
			return err
		}
	}
}

// note records the versions that gossip shows. The entry of an absent node is kept, and is
// replaced only if the node returns with another version.
func (up *Upgrader) note(members []gossip.Member, now time.Time) {
	up.mu.Lock()
	defer up.mu.Unlock()
	for _, m := range members {
		next := announced{name: m.Name, version: m.Version, logVersion: version.KnownLog(m.LogVersion), since: now}
		if old := up.byID[m.ID]; m.Role == roleControl && (old.version != next.version || old.logVersion != next.logVersion) {
			up.byID[m.ID] = next
		}
	}
}

func (up *Upgrader) of(id string) announced {
	up.mu.Lock()
	defer up.mu.Unlock()
	return up.byID[id]
}

// Status describes the log version in use and the next step of an upgrade, as this node sees them.
func (up *Upgrader) Status() protoapi.Upgrade {
	members := up.cfg.Gossip.Snapshot()
	up.note(members, time.Now())
	shown := make(map[string]gossip.Member)
	for _, m := range members {
		shown[m.ID] = m
	}
	sn := up.cfg.Peers.Snapshot()
	u := protoapi.Upgrade{Rules: sn.LogVersion(), RulesVersion: sn.LogVersionRelease(), Known: version.Log}
	since, missing := up.started, false
	for _, v := range up.cfg.Raft.Voters() {
		_, seen := shown[v.ID]
		said := up.of(v.ID)
		u.Nodes = append(u.Nodes, protoapi.UpgradeNode{ID: v.ID, Name: said.name, Role: roleControl, Version: said.version, Rules: said.logVersion, Seen: seen})
		u.Known = min(u.Known, said.logVersion)
		missing = missing || !seen
		if said.since.After(since) {
			since = said.since
		}
	}
	for n := range sn.Nodes() {
		m, seen := shown[string(n.ID)]
		if !seen && n.Status == task.Left {
			continue // it has left
		}
		agent := protoapi.UpgradeNode{ID: string(n.ID), Name: n.Name, Role: roleAgent, Version: n.Version, Seen: seen}
		if seen { // the state has the version at registration, but an upgraded agent may have resumed the session
			agent.Version, agent.Rules = m.Version, version.KnownLog(m.LogVersion)
		}
		u.Nodes = append(u.Nodes, agent)
	}
	if after := up.cfg.FinalizeAfter(); u.Known > u.Rules && !missing && after > 0 {
		u.FinalizeAt = since.Add(after).UTC()
	}
	u.Reversible = newestControl(u).Rules > u.Rules
	u.Next = nextStep(u)
	return u
}

// Lead switches to a newer log version when FinalizeAfter has passed. The leader runs it. It
// checks at intervals and not at every change, because members of a large cluster change often.
func (up *Upgrader) Lead(ctx context.Context) error {
	for {
		if at := up.Status().FinalizeAt; !at.IsZero() && !time.Now().Before(at) {
			if err := up.Finalize(ctx); err != nil && ctx.Err() == nil {
				up.cfg.Log.Warn("can't switch to a newer log version yet; retrying", "err", err)
			}
		}
		if err := wait.Sleep(ctx, checkInterval); err != nil {
			return err
		}
	}
}

// Finalize switches to the newest log version that every control node supports. It works only on
// the leader. It holds a replica.Turn, so that no older node can join in between.
func (up *Upgrader) Finalize(ctx context.Context) error {
	return up.cfg.Raft.Reconfigure(ctx, func(*replica.Turn) error {
		u := up.Status()
		if obstacle := upgradeObstacle(u); obstacle != "" {
			return &task.Error{Code: task.CodeUpgrade, Message: obstacle}
		}
		return up.useKnown(ctx, u)
	})
}

// Begin is Finalize for a new cluster. A founder that gossip does not show at the moment is no
// obstacle if it has published its version before, because it has no earlier release to return to.
func (up *Upgrader) Begin(ctx context.Context) error {
	return up.cfg.Raft.Reconfigure(ctx, func(*replica.Turn) error {
		u := up.Status()
		if obstacle := upgradeObstacle(u); obstacle != "" && u.Known <= u.Rules {
			return errors.New(obstacle)
		}
		return up.useKnown(ctx, u)
	})
}

// useKnown switches to u.Known if that is newer. The caller holds a replica.Turn.
func (up *Upgrader) useKnown(ctx context.Context, u protoapi.Upgrade) error {
	if u.Known <= u.Rules {
		return nil
	}
	out, err := up.cfg.Raft.Propose(ctx, state.UseLogVersion{LogVersion: u.Known, Version: up.cfg.Version})
	if err == nil {
		err = out.Err
	}
	if err != nil {
		return fmt.Errorf("switch to log version %d: %w", u.Known, err)
	}
	up.cfg.Log.Info("switched to a newer log version: a downgrade to the previous version is no longer possible", "rules", u.Known, "before", u.Rules)
	up.cfg.Audit.Note(ctx, "upgrade finalized", slog.Uint64("rules", uint64(u.Known)), slog.Uint64("before", uint64(u.Rules)))
	return nil
}

// gossipDelay is how long gossip may take to show the new version of a node that has just
// restarted.
const gossipDelay = 3 * time.Second

// FinalizeSoon is Finalize for an operator. It gives gossip some time to catch up, because
// operators call it as soon as the last node is ready.
func (up *Upgrader) FinalizeSoon(ctx context.Context) error {
	for end := time.Now().Add(gossipDelay); ; {
		changed := up.cfg.Gossip.Changed()
		left := time.Until(end)
		if upgradeObstacle(up.Status()) == "" || left <= 0 {
			return up.Finalize(ctx)
		}
		if err := wait.Either(ctx, left, changed, nil); err != nil {
			return err
		}
	}
}

// Request calls FinalizeSoon on the leader, from any node.
func (up *Upgrader) Request(ctx context.Context) error {
	if up.cfg.Peers.Leads() {
		err := up.FinalizeSoon(ctx)
		if errors.Is(err, replica.ErrNotLeader) {
			return peer.ErrNoLeader
		}
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, peer.CallTimeout)
	defer cancel()
	_, err := peer.AskLeader(ctx, up.cfg.Peers, rpc.PeersClient.Upgrade, &ecsv1.UpgradeRequest{}, "ask the leader to finalize the upgrade")
	if status.Code(err) == codes.Unimplemented {
		id, _ := up.cfg.Raft.Leader()
		return &task.Error{Code: task.CodeUpgrade,
			Message: fmt.Sprintf("the leader, control node %s, runs an older version: install version %s on it first", id, up.cfg.Version)}
	}
	if err != nil {
		return err
	}
	return up.cfg.Peers.Sync(ctx) // so that the caller sees the new log version on this node
}

// CheckJoin refuses a joining control node that does not support the log version in use.
func (up *Upgrader) CheckJoin(id string, req *ecsv1.JoinRequest) error {
	sn, known := up.cfg.Peers.Snapshot(), version.KnownLog(req.GetRules())
	if known >= sn.LogVersion() {
		return nil
	}
	// Release 1.0.0 publishes its version only in gossip.
	theirs := cmp.Or(req.GetVersion(), up.of(id).version, "an early one")
	return &task.Error{Code: task.CodeMembership, Message: fmt.Sprintf("node %s runs version %s, which supports rules up to log version %d, but the cluster uses log version %d since version %s: install version %s on the node",
		id, theirs, known, sn.LogVersion(), sn.LogVersionRelease(), up.cfg.Version)}
}

// OneVersion reports whether gossip shows every control node and all run this node's version.
// A missing node may come back with an older version.
func (up *Upgrader) OneVersion() bool {
	there := make(map[string]bool)
	for _, m := range up.cfg.Gossip.Controls() {
		if m.Version != up.cfg.Version {
			return false
		}
		there[m.ID] = true
	}
	return !slices.ContainsFunc(up.cfg.Raft.Voters(), func(v replica.Voter) bool { return !there[v.ID] })
}
