package gossip

import (
	"bytes"
	"context"
	"log"
	"log/slog"
	"strings"

	"github.com/hashicorp/memberlist"

	"ecs/internal/wait"
)

// memberlist calls these methods, except NotifyMsg, while it holds its locks. So they only
// copy data and send signals, and never call memberlist.

type delegate struct{ m *Members }

func (d delegate) NodeMeta(int) []byte           { return d.m.meta() }
func (d delegate) NotifyMsg(packet []byte)       { d.m.receive(packet) }
func (delegate) GetBroadcasts(int, int) [][]byte { return nil }
func (delegate) LocalState(bool) []byte          { return nil }
func (delegate) MergeRemoteState([]byte, bool)   {}

type events struct{ m *Members }

func (e events) NotifyJoin(n *memberlist.Node) { e.NotifyUpdate(n) }

func (e events) NotifyUpdate(n *memberlist.Node) {
	member, err := decode(n.Meta)
	if err != nil {
		return // not written by ECS, although the sender has the key
	}
	member.GossipAddr = addrOf(n)
	e.m.alive(n.Name, member)
}

func (e events) NotifyLeave(n *memberlist.Node) {
	e.m.dead(n.Name)
	wait.Notify(e.m.reported)
}

type conflicts struct{ m *Members }

func (c conflicts) NotifyConflict(existing, other *memberlist.Node) {
	if member, err := decode(other.Meta); err == nil && other.Name == c.m.cfg.Name {
		c.m.namesake.Store(&member)
	}
	select {
	case c.m.conflicts <- conflict{name: existing.Name, known: addrOf(existing), second: addrOf(other)}:
	default: // one is being reported already
	}
}

// stdLogger forwards memberlist's "[LEVEL] memberlist: text" lines to slog.
func stdLogger(l *slog.Logger) *log.Logger {
	return log.New(levelWriter{l.With("part", "gossip")}, "", 0)
}

type levelWriter struct{ slog *slog.Logger }

func (w levelWriter) Write(line []byte) (int, error) {
	text := string(bytes.TrimSpace(line))
	level := slog.LevelInfo
	if tag, rest, ok := strings.Cut(text, "] "); ok && strings.HasPrefix(tag, "[") {
		text = strings.TrimPrefix(rest, "memberlist: ")
		switch tag {
		case "[DEBUG":
			level = slog.LevelDebug
		case "[WARN", "[ERR", "[ERROR":
			level = slog.LevelWarn // never an error: gossip recovers by itself
		}
	}
	w.slog.Log(context.Background(), level, text)
	return len(line), nil
}
