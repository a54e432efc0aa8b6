package state

import (
	"maps"
	"slices"
	"time"

	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// Settings are the settings of the whole cluster, as text. Package settings knows their meaning. A
// Settings never changes, so two snapshots with the same pointer have the same settings.
type Settings struct {
	Set   map[string]Setting       // what admins have set, by name
	Local map[string]LocalSettings // by the id of the control node
}

// Setting is a value that an admin has set.
type Setting struct {
	Value string
	By    string // an API key
	At    time.Time
}

// LocalSettings are the values that a control node uses for the settings that no admin has set.
type LocalSettings struct {
	Name    string // of the node
	Values  map[string]string
	Problem string // why the node cannot apply a setting; empty: it has applied all
	// RPCAddr is where a node that is restored from a backup asks whether the cluster still runs.
	RPCAddr string
}

// ChangeSettings sets and removes values in Settings.Set. Its proposer has checked them.
type ChangeSettings struct {
	Set   map[string]string
	Unset []string
	By    string
}

func (cmd ChangeSettings) apply(c *change) Outcome {
	if c.logVersion < LogVersionSettings {
		return Outcome{Err: ErrLogVersionPending("a setting of the cluster")}
	}
	set := make(map[string]Setting)
	maps.Copy(set, c.settings.Set)
	for name, value := range cmd.Set { // the order does not matter
		if old, ok := set[name]; !ok || old.Value != value {
			set[name] = Setting{Value: value, By: cmd.By, At: c.now}
		}
	}
	for _, name := range cmd.Unset {
		delete(set, name)
	}
	c.settings = &Settings{Set: set, Local: c.settings.Local}
	return Outcome{}
}

// NoteLocalSettings records the local settings of a control node, and removes those of nodes that are
// not among the Members.
type NoteLocalSettings struct {
	Node     string
	Settings LocalSettings
	Members  []string
}

func (cmd NoteLocalSettings) apply(c *change) Outcome {
	if c.logVersion < LogVersionSettings {
		return Outcome{Err: ErrLogVersionPending("a setting of the cluster")}
	}
	local := map[string]LocalSettings{cmd.Node: cmd.Settings}
	for id, settings := range c.settings.Local { // the order does not matter
		if id != cmd.Node && slices.Contains(cmd.Members, id) {
			local[id] = settings
		}
	}
	c.settings = &Settings{Set: c.settings.Set, Local: local}
	return Outcome{}
}

// Settings returns the settings of the cluster. It is never nil.
func (sn *Snapshot) Settings() *Settings { return sn.settings }

// WatchSettings returns a channel that closes when the settings, the signing keys or the log version change.
func (sn *Snapshot) WatchSettings() <-chan struct{} { return sn.settingsChanged }

func (s *Settings) writeTo(header *ecsv1.SnapshotHeader) {
	header.Settings, header.LocalSettings = make(map[string]*ecsv1.Setting), make(map[string]*ecsv1.LocalSettings)
	for name, v := range s.Set { // the maps are sorted when they are marshalled
		header.Settings[name] = &ecsv1.Setting{Value: v.Value, By: v.By, At: wire.FromTime(v.At)}
	}
	for id, local := range s.Local {
		header.LocalSettings[id] = fromLocalSettings(local)
	}
}

func settingsOf(header *ecsv1.SnapshotHeader) *Settings {
	s := &Settings{Set: make(map[string]Setting), Local: make(map[string]LocalSettings)}
	for name, m := range header.GetSettings() { // the order does not matter
		s.Set[name] = Setting{Value: m.GetValue(), By: m.GetBy(), At: wire.ToTime(m.GetAt())}
	}
	for id, m := range header.GetLocalSettings() {
		s.Local[id] = toLocalSettings(m)
	}
	return s
}

func fromLocalSettings(s LocalSettings) *ecsv1.LocalSettings {
	return &ecsv1.LocalSettings{Name: s.Name, Values: s.Values, Problem: s.Problem, RpcAddr: s.RPCAddr}
}

func toLocalSettings(m *ecsv1.LocalSettings) LocalSettings {
	return LocalSettings{Name: m.GetName(), Values: m.GetValues(), Problem: m.GetProblem(), RPCAddr: m.GetRpcAddr()}
}
