package relay

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/status"

	"ecs/control/peer"
	"ecs/control/state"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/internal/telemetry/logrpc"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

const (
	// logsWithin is how long a node may take to return its lines.
	logsWithin = 3 * time.Second
	// logsAllWithin limits the whole search.
	logsAllWithin = 10 * time.Second
	// maxLogRequests is how many nodes are asked at the same time.
	maxLogRequests = 64
	// maxLogBytes limits the lines of one answer.
	maxLogBytes = 4 << 20
)

// Logs searches the recent log lines of all nodes.
type Logs struct {
	self             string
	recent           *telemetry.Ring
	snapshot         func() *state.Snapshot
	directory        *peer.Directory
	controls, agents *peer.Pool
}

// NewLogs returns the Logs of the control node with the ID self, whose own lines are in recent.
func NewLogs(self string, recent *telemetry.Ring, snapshot func() *state.Snapshot, directory *peer.Directory, controls, agents *peer.Pool) *Logs {
	return &Logs{self: self, recent: recent, snapshot: snapshot, directory: directory, controls: controls, agents: agents}
}

// logSource is a node that may have log lines.
type logSource struct {
	id, role string
	addr     string // empty: this node
	conns    *peer.Pool
}

// LogSearch is a query for log lines.
type LogSearch struct {
	CID   string
	Owner string // only lines of this API key; empty: of all keys
	Lines int    // return at most this many, the newest
}

// Logs returns the log lines with one correlation ID from all nodes. The result lists the nodes that did not answer in time.
func (l *Logs) Logs(ctx context.Context, search LogSearch) api.LogList {
	ctx, cancel := context.WithTimeout(ctx, logsAllWithin)
	defer cancel()
	sources := l.sources()
	g := logCollector{search: search, owned: l.owned(search.Owner)}
	g.found = api.LogList{CID: search.CID, Asked: len(sources), Lines: []json.RawMessage{}, Silent: []api.SilentNode{}}
	ask := &ecsv1.LogRequest{Cid: search.CID, Owner: search.Owner, Lines: uint32(search.Lines), Bytes: logrpc.MaxLogBytes}
	var all errgroup.Group
	all.SetLimit(maxLogRequests)
	for _, from := range sources {
		all.Go(func() error {
			answer, err := l.askForLogs(ctx, from, ask)
			g.add(from, answer, err)
			return nil
		})
	}
	_ = all.Wait() // errors are part of the result
	return g.result()
}

// sources returns this node, all known control nodes, and all agents that have not left.
func (l *Logs) sources() []logSource {
	list := []logSource{{id: l.self, role: string(pki.RoleControl)}}
	for id, m := range l.directory.Controls() {
		if id != l.self {
			list = append(list, logSource{id: id, role: string(pki.RoleControl), addr: m.RPCAddr, conns: l.controls})
		}
	}
	for n := range l.snapshot().Nodes() {
		if n.OutputAddr != "" && n.Status != task.Left {
			list = append(list, logSource{id: string(n.ID), role: string(pki.RoleAgent), addr: n.OutputAddr, conns: l.agents})
		}
	}
	return list
}

func (l *Logs) askForLogs(ctx context.Context, from logSource, ask *ecsv1.LogRequest) (*ecsv1.LogAnswer, error) {
	if from.addr == "" {
		return logrpc.FindLogs(l.recent, ask), nil
	}
	ctx, cancel := context.WithTimeout(ctx, logsWithin)
	defer cancel()
	conn, err := from.conns.To(from.addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", from.addr, err)
	}
	return rpc.NewLogsClient(conn).Find(ctx, ask)
}

// owned returns a function that reports whether a task belongs to the owner. It is needed
// for log lines that name a task but no owner.
func (l *Logs) owned(owner string) func(task.ID) bool {
	sn := l.snapshot()
	return func(id task.ID) bool {
		if owner == "" {
			return true
		}
		t := sn.Task(id)
		return t != nil && t.Owner == owner
	}
}

// logCollector combines the answers of the nodes.
type logCollector struct {
	search LogSearch
	owned  func(task.ID) bool

	mu    sync.Mutex
	lines []logLine
	found api.LogList
}

type logLine struct {
	at   time.Time
	text []byte
}

func (g *logCollector) add(from logSource, answer *ecsv1.LogAnswer, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil {
		g.found.Silent = append(g.found.Silent, api.SilentNode{Node: from.id, Role: from.role, Detail: status.Convert(err).Message()})
		return
	}
	g.found.Truncated = g.found.Truncated || answer.GetCut()
	for _, text := range answer.GetLines() {
		h, ok := telemetry.HeadOf(text)
		if ok && g.allowed(h) {
			g.lines = append(g.lines, logLine{h.Time, text})
		}
	}
	g.trim()
}

// allowed checks again whether the caller may see a line, because a compromised node
// could return any lines.
func (g *logCollector) allowed(h telemetry.Head) bool {
	if h.CID != g.search.CID {
		return false
	}
	return g.search.Owner == "" || h.Owner == g.search.Owner || h.Owner == "" && g.owned(task.ID(h.Task))
}

// trim keeps only the newest lines, up to the limits, sorted by time.
func (g *logCollector) trim() {
	slices.SortStableFunc(g.lines, func(a, b logLine) int { return a.at.Compare(b.at) })
	first, size := len(g.lines), 0
	for first > 0 && len(g.lines)-first < g.search.Lines && size+len(g.lines[first-1].text) <= maxLogBytes {
		first--
		size += len(g.lines[first].text)
	}
	g.found.Truncated = g.found.Truncated || first > 0
	g.lines = append(g.lines[:0:0], g.lines[first:]...)
}

func (g *logCollector) result() api.LogList {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, l := range g.lines {
		g.found.Lines = append(g.found.Lines, l.text)
	}
	slices.SortFunc(g.found.Silent, func(a, b api.SilentNode) int { return strings.Compare(a.Node, b.Node) })
	return g.found
}
