package settings

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ecs/control/state"
	"ecs/internal/backupfile"
	"ecs/internal/telemetry"
	"ecs/internal/wait"
)

// retryEvery is the pause after a node has failed to apply the settings, or to note its local ones.
const retryEvery = 5 * time.Second

// State is the replicated state; see peer.Client.
type State interface {
	Snapshot() *state.Snapshot
	Change(ctx context.Context, c state.Command, what string) error
	CaughtUp() bool
	Synced() <-chan struct{}
}

// Config configures a Source.
type Config struct {
	ID, Name, RPCAddr string            // of this control node
	Local             map[string]string // see Given
	State             State
	Members           func() []string // returns the ids of all control nodes
	// Provisional reports whether this node was restored, and may still need the addresses of the earlier nodes.
	Provisional func() bool
	// Apply passes new values to the parts of the node that do not ask for them at each use.
	Apply func(*Values)
	// CheckStore returns why the cluster can't switch to the object store with that URL, or nil.
	CheckStore func(ctx context.Context, url string) error
	Audit      *telemetry.Audit // opened at the local path, but without limits; may be nil
	Log        *slog.Logger
}

// Source provides the values that are in effect on this node. Its methods are safe for concurrent use.
type Source struct {
	cfg      Config
	defaults map[string]string
	latest   atomic.Pointer[inEffect]
	updating sync.Mutex // held while latest is replaced
	audit    auditFile  // guarded by updating
}

// inEffect is the result of one version of the replicated settings. It never changes.
type inEffect struct {
	from     *state.Settings
	values   *Values
	texts    map[string]string
	problem  string
	caughtUp bool // otherwise the node may be replaying old changes
}

// New returns a Source, or the faults of the local values. It calls none of the functions in cfg.
func New(cfg Config) (*Source, error) {
	s := &Source{cfg: cfg}
	values, texts, err := parse(s.merged(nil))
	if err != nil {
		return nil, err
	}
	s.audit = auditFile{log: cfg.Audit, path: values.AuditLog.Path, local: values.AuditLog.Path}
	s.latest.Store(&inEffect{from: cfg.State.Snapshot().Settings(), values: values, texts: texts})
	_, s.defaults, err = parse(nil)
	return s, err
}

// Current returns the values for this node's current state. The caller must not change them.
func (s *Source) Current() *Values { return s.current().values }

// Refresh puts the settings of this node's current state into effect at once, instead of when Run notices them.
func (s *Source) Refresh() { s.current() }

func (s *Source) current() *inEffect {
	if latest := s.latest.Load(); latest.from == s.cfg.State.Snapshot().Settings() {
		return latest
	}
	return s.update()
}

// merged returns the local values, overridden by those that admins have set.
func (s *Source) merged(set map[string]state.Setting) map[string]string {
	given := map[string]string{}
	maps.Copy(given, s.cfg.Local)
	for name, setting := range set {
		given[name] = setting.Value
	}
	return given
}

// update applies the settings of the current state.
func (s *Source) update() *inEffect {
	s.updating.Lock()
	defer s.updating.Unlock()
	old := s.latest.Load()
	next := &inEffect{from: s.cfg.State.Snapshot().Settings(), values: old.values, texts: old.texts, caughtUp: s.cfg.State.CaughtUp()}
	values, texts, err := parse(s.merged(next.from.Set))
	if err == nil && !maps.Equal(texts, old.texts) {
		next.values, next.texts = values, texts
		if old.caughtUp {
			s.record(old, next)
		}
		s.cfg.Apply(values)
	}
	if err == nil {
		var keep telemetry.Keep
		if next.caughtUp { // outdated limits might delete records that are to be kept
			keep = values.AuditLog.Keep()
		}
		err = s.audit.use(values.AuditLog.Path, keep, s.cfg.Log)
	}
	if err != nil {
		if next.problem = err.Error(); next.problem != old.problem {
			s.cfg.Log.Error("this node can't apply a setting of the cluster, and keeps the previous value", "err", err)
		}
	}
	s.latest.Store(next)
	return next
}

// forLog replaces the key for backups with its fingerprint. An agent that knew the key could forge a
// backup, and on Compute Engine agents can read the serial ports to which logs may be copied.
func forLog(name, value string) string {
	if name == "backup_key" && value != "" {
		return backupfile.Fingerprint(value)
	}
	return value
}

// record logs the changed values. It runs before the audit log moves to another file, so that the old file records why it ends.
func (s *Source) record(old, next *inEffect) {
	for _, name := range Names() {
		if value, by := next.texts[name], next.from.Set[name].By; value != old.texts[name] {
			value, was := forLog(name, value), forLog(name, old.texts[name])
			s.cfg.Log.Info("setting applied", "name", name, "value", value, "was", was, "by", by)
			s.cfg.Audit.Note(context.Background(), "setting applied",
				slog.String("name", name), slog.String("value", value), slog.String("was", was), slog.String("who", by))
		}
	}
}

// Run applies new settings, and keeps this node's local values in the replicated state, until ctx ends.
func (s *Source) Run(ctx context.Context) error {
	for ctx.Err() == nil { // the waits below fail only with ctx.Err()
		sn, caughtUp := s.cfg.State.Snapshot(), s.cfg.State.CaughtUp()
		switch problem := s.update().problem; {
		case !caughtUp:
			_ = wait.Either(ctx, retryEvery, sn.WatchSettings(), s.cfg.State.Synced())
		case s.noteLocal(ctx, sn, problem) != nil || problem != "":
			_ = wait.Either(ctx, retryEvery, sn.WatchSettings(), nil)
		default:
			_ = wait.Signal(ctx, sn.WatchSettings())
		}
	}
	return ctx.Err()
}

// noteLocal records this node's local values, unless the state has them already.
func (s *Source) noteLocal(ctx context.Context, sn *state.Snapshot, problem string) error {
	noted, ok := sn.Settings().Local[s.cfg.ID]
	if sn.LogVersion() < state.LogVersionSettings || ok && noted.Name == s.cfg.Name && noted.RPCAddr == s.cfg.RPCAddr &&
		noted.Problem == problem && maps.Equal(noted.Values, s.cfg.Local) {
		return nil
	}
	kept := s.cfg.Members()
	if s.cfg.Provisional() {
		kept = slices.Collect(maps.Keys(sn.Settings().Local))
	}
	return s.cfg.State.Change(ctx, state.NoteLocalSettings{Node: s.cfg.ID, Members: kept,
		Settings: state.LocalSettings{Name: s.cfg.Name, Values: s.cfg.Local, Problem: problem, RPCAddr: s.cfg.RPCAddr}}, "note the local settings")
}

// Follow calls run with the current values, and cancels and repeats the call whenever one of the
// named settings changes. It returns when ctx ends, or when run fails for another reason.
func (s *Source) Follow(ctx context.Context, names []string, run func(context.Context, *Values) error) error {
	for ctx.Err() == nil {
		used := s.current()
		changes := func(name string) bool { return s.current().texts[name] != used.texts[name] }
		valid, outdate := context.WithCancel(ctx)
		var watching sync.WaitGroup
		watching.Go(func() {
			defer outdate()
			for {
				changed := s.cfg.State.Snapshot().WatchSettings()
				if slices.ContainsFunc(names, changes) || wait.Signal(valid, changed) != nil {
					return
				}
			}
		})
		if err := run(valid, used.values); err != nil && valid.Err() == nil {
			outdate()
			watching.Wait()
			return err
		}
		watching.Wait()
	}
	return ctx.Err()
}
