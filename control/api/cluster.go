package api

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
)

// Cluster reports the state of the cluster and carries out what operators request.
type Cluster interface {
	clusterManager
	nodeManager
}

type clusterDescriber interface {
	Info(ctx context.Context) ClusterInfo
}

// clusterManager is the part of Cluster that acts on the cluster as a whole.
type clusterManager interface {
	clusterDescriber
	HealthChecker
	// RotateGossipKey starts a rotation and returns before it ends. Info reports its
	// progress. by is the API key of the caller.
	RotateGossipKey(ctx context.Context, by string) error
	// Upgrade reports which log version the cluster uses and what the next upgrade step is.
	Upgrade(ctx context.Context) api.Upgrade
	// FinalizeUpgrade switches to the newest log version that every control node supports. An
	// error with task.CodeUpgrade names the node that prevents it.
	FinalizeUpgrade(ctx context.Context) error
}

// ClusterInfo is the cluster as this node sees it.
type ClusterInfo struct {
	Name    string // name of the cluster
	Node    string // id of this node
	Version string
	Leader  string // id; empty if no leader is known
	Term    uint64
	Voters  []Voter
	Members []Member
	Gossip  Rotation
	// Comparison is nil until this node has learned of one.
	Comparison *api.Comparison
	// MoreAgents is how many more agents would empty the queue.
	MoreAgents int
	// ScalerError is why the scaler cannot add or remove machines; empty if it can, or if there is none.
	ScalerError string
	// Warnings are texts for operators about other nodes than this one.
	Warnings []string
}

// Rotation describes the gossip key and its last rotation.
type Rotation struct {
	Version       uint64 // of the keyring; 0 if the key from the settings was never rotated
	KeyID, NextID string // the key that encrypts now, and the new one while a rotation is in progress
	Step          string // add, use or remove; empty if no rotation is in progress
	StartedAt     time.Time
	EndedAt       time.Time
	StartedBy     string
	Waiting       []Holder // nodes that have not confirmed the current keyring
	Skipped       []string // ids of nodes that the rotation did not wait for
}

// Holder is a node that has not confirmed the current keyring.
type Holder struct {
	ID, Name, Role string
	Gone           bool // the node is not reachable; it gets the keyring when it is back
}

// Voter is a control node in the Raft configuration.
type Voter struct {
	ID, Addr string
	Name     string // as gossip last reported it; empty if it has not since this node started
	Voter    bool
}

// Member is a process that gossip knows.
type Member struct {
	ID, Name, Role, Zone, Version, HTTPAddr string
	Draining                                bool
	Problem                                 string // why an agent can't register; empty if it can
}

// clusterHandler serves /v2/cluster.
type clusterHandler struct {
	cluster  clusterManager
	state    *stateView
	backedUp func() // may be nil
	log      *slog.Logger
}

// get serves GET /v2/cluster.
func (h *clusterHandler) get(w http.ResponseWriter, r *http.Request) error {
	info, health, sn := h.cluster.Info(r.Context()), h.cluster.Health(r.Context()), h.state.Snapshot()
	counts := sn.Counts()
	v := api.Cluster{
		Name: info.Name, Node: info.Node, Version: info.Version, Leader: info.Leader, Term: info.Term, Applied: sn.Index(),
		Voters: []api.Voter{}, Members: []api.Member{}, Health: renderHealth(health),
		Tasks: api.Counts{Pending: counts.Pending, BackingOff: counts.BackingOff, Live: counts.Live, Finished: counts.Finished,
			PendingBytes: counts.PendingBytes, FinishedBytes: counts.FinishedBytes},
	}
	for _, o := range info.Voters {
		v.Voters = append(v.Voters, api.Voter{ID: o.ID, Addr: o.Addr, Name: o.Name, Voter: o.Voter, Leader: o.ID == info.Leader})
	}
	for _, m := range info.Members {
		name := m.Name
		if n := sn.Node(task.NodeID(m.ID)); name == "" && n != nil {
			name = n.Name // gossip has only the names of control nodes
		}
		v.Members = append(v.Members, api.Member{ID: m.ID, Name: name, Role: m.Role, Zone: m.Zone, Version: m.Version,
			HTTP: m.HTTPAddr, Draining: m.Draining, Problem: m.Problem})
	}
	v.GossipKey = renderRotation(info.Gossip)
	v.Comparison = info.Comparison
	v.Demand = api.Demand{Agents: info.MoreAgents, ScalerError: info.ScalerError}
	v.Health.Warnings = slices.Concat(v.Health.Warnings, info.Warnings)
	return writeJSON(w, http.StatusOK, v)
}

// rotateGossipKey serves POST /v2/cluster/gossip-key.
func (h *clusterHandler) rotateGossipKey(w http.ResponseWriter, r *http.Request) error {
	by := exchangeOf(r).principal.Key
	if err := h.cluster.RotateGossipKey(r.Context(), by); err != nil {
		return err
	}
	rotation := h.cluster.Info(r.Context()).Gossip
	exchangeOf(r).auditAttrs = []slog.Attr{slog.String("key", rotation.NextID)}
	h.log.InfoContext(r.Context(), "rotation of the gossip key started", "key", rotation.NextID, "by", by)
	return writeJSON(w, http.StatusAccepted, renderRotation(rotation))
}

func renderRotation(r Rotation) api.GossipKey {
	v := api.GossipKey{Version: r.Version, ID: r.KeyID, Next: r.NextID, Step: r.Step, StartedAt: r.StartedAt, StartedBy: r.StartedBy,
		EndedAt: r.EndedAt, Skipped: r.Skipped}
	for _, holder := range r.Waiting {
		v.Waiting = append(v.Waiting, api.KeyHolder{ID: holder.ID, Name: holder.Name, Role: holder.Role, Gone: holder.Gone})
	}
	return v
}

// snapshot serves POST /v2/cluster/snapshot. It sends the whole replicated state,
// including everything that was committed before the request.
func (h *clusterHandler) snapshot(w http.ResponseWriter, r *http.Request) error {
	if err := h.state.sync(r.Context()); err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", `attachment; filename="ecs.snapshot"`)
	w.WriteHeader(http.StatusOK)
	// The snapshot ends with a checksum, so a reader can tell whether it is complete.
	if err := h.state.Snapshot().Archive(w, h.cluster.Info(r.Context()).Term); err != nil {
		panic(http.ErrAbortHandler)
	}
	if h.backedUp != nil {
		h.backedUp()
	}
	return nil
}

func renderHealth(health Health) api.Health {
	v := api.Health{Ready: health.Ready, Reasons: health.Reasons, Warnings: health.Warnings}
	for _, c := range health.Checks {
		v.Checks = append(v.Checks, api.Check{Name: c.Name, OK: c.OK, Detail: c.Detail})
	}
	return v
}

// upgrade serves GET /v2/cluster/upgrade.
func (h *clusterHandler) upgrade(w http.ResponseWriter, r *http.Request) error {
	return writeJSON(w, http.StatusOK, h.cluster.Upgrade(r.Context()))
}

// finalizeUpgrade serves POST /v2/cluster/upgrade.
func (h *clusterHandler) finalizeUpgrade(w http.ResponseWriter, r *http.Request) error {
	if err := h.cluster.FinalizeUpgrade(r.Context()); err != nil {
		return err
	}
	u := h.cluster.Upgrade(r.Context())
	h.log.InfoContext(r.Context(), "upgrade finalized on request", "rules", u.Rules, "by", exchangeOf(r).principal.Key)
	return writeJSON(w, http.StatusOK, u)
}
