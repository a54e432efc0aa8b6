// Package health reports how a control node and its cluster are doing: the health check for load
// balancers, the description of the cluster for operators, and the gauges. It changes only
// what this node says about its disk in gossip.
package health

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"ecs/control/codec"
	"ecs/control/limit/room"
	"ecs/control/peer"
	"ecs/control/place"
	"ecs/control/replica"
	"ecs/control/store/objects"
	"ecs/internal/gossip"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Config configures a Reporter.
type Config struct {
	ID, Name, Cluster, Version string
	DataDir                    string // empty: the disk is not checked

	Raft       *replica.Node
	Gossip     *gossip.Members
	Peers      *peer.Client
	Directory  *peer.Directory
	Draining   func() bool
	Rotation   func() api.GossipKey
	Comparison func() *api.Comparison
	Settings   func() api.ClusterSettings
	Backups    func() *api.Backups
	Room       func() room.Limits
	Objects    *objects.Store // nil: there is no object store
	Monitor    *objects.Monitor
	Copier     *objects.Copier
	// NotAfter, PublicNotAfter and PortsNotAfter return the expiry of the node certificate, the HTTP API's certificate, and the wildcard
	// certificate for port URLs. Each is nil if there is no such certificate.
	NotAfter, PublicNotAfter, PortsNotAfter func() time.Time
}

// Reporter describes this node and the cluster. Its methods may be called concurrently.
type Reporter struct {
	cfg         Config
	backedUp    atomic.Int64 // Unix time of the last backup to a file from this node
	scalerError atomic.Value // a string

	lastRoomUsage atomic.Pointer[roomUsage]
}

// New returns a Reporter.
func New(cfg Config) *Reporter { return &Reporter{cfg: cfg} }

// BackedUp records that this node has just sent its state to a caller. The replicated state has no record of that before
// state.LogVersionBackups.
func (r *Reporter) BackedUp() { r.backedUp.Store(time.Now().Unix()) }

// ReportScaler records what the scaler on this machine has reported; see admin.Control.
func (r *Reporter) ReportScaler(failure string) { r.scalerError.Store(failure) }

// Info describes the cluster as this node sees it, without its tasks. The field Health has only the warnings
// about the rest of the cluster, because the checks of this node write to its disk.
func (r *Reporter) Info() api.Cluster {
	leader, _ := r.cfg.Raft.Leader()
	info := api.Cluster{Name: r.cfg.Cluster, Node: r.cfg.ID, Version: r.cfg.Version, Leader: leader, Term: r.cfg.Raft.Term(),
		Voters: []api.Voter{}, Members: []api.Member{}}
	sn := r.cfg.Peers.Snapshot()
	demand := place.DemandOf(sn, time.Now())
	info.Demand.Agents = demand.Agents
	for _, p := range sn.Pools() {
		info.Pools = append(info.Pools, codec.RenderPool(&p, api.PoolDemand(demand.Pools[p.Name])))
	}
	info.Stale = leader == "" || !r.cfg.Peers.CaughtUp()
	info.LastTerm, info.LastIndex = r.cfg.Raft.LastEntry()
	members := r.cfg.Gossip.Snapshot()
	known := r.cfg.Directory.Controls()
	for _, v := range r.cfg.Raft.Voters() {
		info.Voters = append(info.Voters, api.Voter{ID: v.ID, Addr: v.Addr, Name: known[v.ID].Name, Voter: v.Voter, Leader: v.ID == leader})
	}
	for _, m := range members {
		info.Members = append(info.Members, api.Member{ID: m.ID, Name: m.Name, Role: m.Role, Zone: m.Zone, Version: m.Version,
			HTTP: m.HTTPAddr, Draining: m.Draining, Problem: m.Problem})
	}
	info.GossipKey, info.Comparison = r.cfg.Rotation(), r.cfg.Comparison()
	info.Demand.ScalerError, _ = r.scalerError.Load().(string)
	info.Health.Warnings = slices.Concat(r.othersEnding(members, time.Now()), r.othersDisks(members), roomWarnings(r.roomUsage()))
	for _, problem := range r.cfg.Settings().Problems {
		info.Health.Warnings = append(info.Health.Warnings, problem+" (runbook: Control nodes differ in a setting)")
	}
	info.Backups = r.cfg.Backups()
	info.Health.Warnings = append(info.Health.Warnings, backupWarnings(info.Backups)...)
	if r.cfg.Raft.Provisional() && r.cfg.Peers.Snapshot().CopyOf() == "" {
		info.Health.Warnings = append(info.Health.Warnings, "no node has joined this cluster since it was restored or recovered, so it calls no webhook, makes no backup and deletes no object; "+
			"if its agents do not come within a minute, name one in the setting join (runbook: Back up and restore)")
	}
	return info
}

// Health reports whether this node can accept tasks and return their results.
func (r *Reporter) Health() api.Health {
	certificate, ending := r.checkCertificates()
	disk, filling := r.checkDisk()
	store, failing := r.checkObjectStore()
	checks := append([]api.Check{r.checkLeader(), r.checkDrain(), disk, certificate, r.checkAgents(), r.checkGossip()}, store...)
	h := api.Health{Ready: true, Checks: checks, Warnings: slices.Concat(ending, filling, r.damagedFiles(), failing)}
	for _, c := range checks {
		// Without agents, tasks are still accepted and wait. Only the _health check
		// of API v1 fails then. Gossip and the object store are not needed to accept tasks.
		if !c.OK && c.Name != checkAgents && c.Name != checkGossip && c.Name != checkStore {
			h.Ready = false
			h.Reasons = append(h.Reasons, c.Detail)
		}
	}
	return h
}

const (
	checkAgents = "agents"
	checkGossip = "gossip"
)

func (r *Reporter) checkDrain() api.Check {
	if r.cfg.Draining() {
		return api.Check{Name: "drain", Detail: "the node is draining"}
	}
	return api.Check{Name: "drain", OK: true}
}

// checkGossip fails if gossip shows only this node although Raft has others.
func (r *Reporter) checkGossip() api.Check {
	controls, agents := 0, 0
	for _, m := range r.cfg.Gossip.Snapshot() {
		if m.Role == string(pki.RoleAgent) {
			agents++
		} else {
			controls++
		}
	}
	alone := controls+agents <= 1 && len(r.cfg.Raft.Voters()) > 1
	return api.Check{Name: checkGossip, OK: !alone, Detail: fmt.Sprintf("%d control nodes and %d agents are members", controls, agents)}
}

func (r *Reporter) checkAgents() api.Check {
	total, able := 0, 0
	for n := range r.cfg.Peers.Snapshot().Nodes() {
		if n.Status == task.Left {
			continue
		}
		total++
		if n.AcceptsTasks() {
			able++
		}
	}
	return api.Check{Name: checkAgents, OK: able > 0, Detail: fmt.Sprintf("%d of %d agents can take tasks", able, total)}
}

// mostEnding limits how many certificates of other nodes the warnings name.
const mostEnding = 20

// checkCertificates fails if the node certificate or the HTTP API's certificate has expired, and names the node certificate if both have. It
// warns about certificates that expire soon.
func (r *Reporter) checkCertificates() (c api.Check, warnings []string) {
	c = api.Check{Name: "certificate", OK: true}
	now := time.Now()
	check := func(end time.Time, text string) {
		switch {
		case now.Before(end) && end.Sub(now) <= pki.Soon:
			warnings = append(warnings, text)
		case !now.Before(end) && c.OK:
			c.OK, c.Detail = false, text
		}
	}
	if r.cfg.NotAfter != nil {
		end := r.cfg.NotAfter()
		check(end, pki.Ending(pki.Identity{Cluster: r.cfg.Cluster, Role: pki.RoleControl, ID: r.cfg.ID}, r.cfg.Name, end, now))
	}
	if r.cfg.PublicNotAfter != nil {
		end := r.cfg.PublicNotAfter()
		check(end, r.fileEnding("public", "--tls-cert and --tls-key", end, now))
	}
	// The wildcard certificate never fails the check, because it expires on all nodes at once, and the API works without it.
	if r.cfg.PortsNotAfter != nil {
		if end := r.cfg.PortsNotAfter(); end.Sub(now) <= pki.Soon {
			warnings = append(warnings, r.fileEnding("wildcard", "--port-cert and --port-key", end, now))
		}
	}
	return c, warnings
}

// fileEnding describes the expiry of a certificate file that the operator has to replace.
func (r *Reporter) fileEnding(kind, flags string, end, now time.Time) string {
	verb := "expired"
	if now.Before(end) {
		verb = "expires"
	}
	return fmt.Sprintf("the %s certificate of control node %s %s at %s: put a new one in the place of %s",
		kind, r.cfg.Name, verb, end.UTC().Format(time.RFC3339), flags)
}

// othersEnding returns warnings about the certificates of other nodes that, according to
// gossip, have expired or will expire soon.
func (r *Reporter) othersEnding(members []gossip.Member, now time.Time) (warnings []string) {
	sn, more := r.cfg.Peers.Snapshot(), 0
	for _, m := range members {
		if m.ID == r.cfg.ID || m.CertificateEnds == 0 {
			continue
		}
		name := m.Name
		if n := sn.Node(task.NodeID(m.ID)); name == "" && n != nil {
			name = n.Name // gossip has only the names of control nodes
		}
		text := pki.Ending(pki.Identity{Cluster: r.cfg.Cluster, Role: pki.Role(m.Role), ID: m.ID}, name, time.Unix(m.CertificateEnds, 0), now)
		switch {
		case text == "":
		case len(warnings) < mostEnding:
			warnings = append(warnings, text)
		default:
			more++
		}
	}
	if more > 0 {
		warnings = append(warnings, fmt.Sprintf("certificates of %d more nodes have expired or will soon", more))
	}
	return warnings
}
