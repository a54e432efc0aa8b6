// Package backups saves the cluster into its own object store, and sends its state to callers who save it to a file.
// A Service makes the backups. On the leader, a Pruner compares them with the store and removes the old ones. Each
// backup has a record in the replicated state, which keeps the objects that it needs from being deleted; see
// state.Backup. A node that finds a backup missing or damaged notes that in the record, and the leader makes a new one.
//
// The Service commits the record first, then takes the state, and writes it at a limited rate. The entry in the store's
// list of backups comes last, so a restore never finds half a backup. The log decides which objects are held, so a
// deletion cannot overtake a backup, even when the leader changes. A restored cluster holds all its layers until it is
// swept, because newer backups that it does not know may need them.
package backups

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/backupfile"
	"ecs/internal/task"
	"ecs/proto/api"
)

// The defaults of a Policy.
const (
	DefaultInterval = time.Hour
	DefaultDays     = 14
)

// Policy has the settings of the cluster about backups.
type Policy struct {
	Key      string // the public key; empty: the cluster makes no backups
	Interval time.Duration
	Days     int // for how many days one backup is kept, and for how long the layers of a backup to a file stay
}

// State is the replicated state; see peer.Client.
type State interface {
	Snapshot() *state.Snapshot
	Leads() bool
	Sync(ctx context.Context) error
	Change(ctx context.Context, cmd state.Command, what string) error
}

// Config configures a Service.
type Config struct {
	Cluster, Node string // their names, for people
	State         State
	Store         *objects.Store
	Monitor       *objects.Monitor
	Policy        func() Policy
	Term          func() uint64 // of Raft
	// Keys returns what a restore needs beside the state. It is nil on a node without the key of the cluster's authority.
	Keys func() backupfile.Keys
	Log  *slog.Logger
}

// catalog returns the list of backups in the store. ok is false if the cluster has no store.
func (c *Config) catalog() (_ backupfile.Catalog, ok bool) {
	folder, ok := c.Store.Folder(backupfile.CatalogFolder)
	return backupfile.Catalog{Store: folder.Store, Cluster: c.State.Snapshot().Cluster()}, ok
}

// Service makes backups. Its methods are safe for concurrent use, and work on every control node.
type Service struct {
	cfg  Config
	turn chan struct{} // one slot, which is taken while this node writes a backup into the store

	pending *pendingChanges
	checker *checker
	checks  *rate.Limiter // for the calls of Check
}

// New returns a Service.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, turn: make(chan struct{}, 1), checks: rate.NewLimiter(checksPerSecond, checksAtOnce)}
	s.pending = newPendingChanges(&s.cfg)
	s.checker = &checker{cfg: &s.cfg}
	return s
}

// newID returns the ID of a backup. The random part keeps a stolen agent from taking the names of its objects first.
func newID() string {
	return "backup-" + time.Now().UTC().Format("20060102-150405-") + strings.ToLower(rand.Text()[:10])
}

// begin records a backup, and returns the state that it is to contain. From then on the objects of that state stay.
func (s *Service) begin(ctx context.Context, b state.BeginBackup) (*state.Snapshot, error) {
	if err := s.cfg.State.Change(ctx, b, "begin a backup"); err != nil {
		return nil, err
	}
	sn := s.cfg.State.Snapshot()
	return sn, s.cfg.State.Change(ctx, state.AdvanceBackup{ID: b.ID, Index: sn.Index(), Complete: b.Kind == state.BackupInFile}, "begin a backup")
}

// abandon records that a backup has failed. If that fails too, the Pruner removes the backup later.
func (s *Service) abandon(ctx context.Context, failed state.ForgetBackups) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second) // a node that stops must not wait for long
	defer cancel()
	_ = s.cfg.State.Change(ctx, failed, "give up a backup")
}

// Send writes the state for a backup to a file, including everything that was committed before the call. It calls
// open for the writer, unless it fails before it has anything to write.
func (s *Service) Send(ctx context.Context, open func() io.Writer) error {
	if err := s.cfg.State.Sync(ctx); err != nil {
		return err
	}
	if sn := s.cfg.State.Snapshot(); sn.LogVersion() < state.LogVersionBackups {
		return sn.Archive(open(), s.cfg.Term())
	}
	id := newID()
	sn, err := s.begin(ctx, state.BeginBackup{ID: id, Kind: state.BackupInFile})
	if err == nil {
		err = sn.Archive(open(), s.cfg.Term())
	}
	if err != nil {
		s.abandon(ctx, state.ForgetBackups{IDs: []string{id}})
	}
	return err
}

// obstacle returns why no node can make a backup into the store, or nil.
func (s *Service) obstacle() error {
	sn, reason := s.cfg.State.Snapshot(), ""
	switch {
	case sn.CopyOf() != "":
		reason = "this cluster is a copy for a drill, which makes no backups"
	case s.cfg.Policy().Key == "":
		reason = "the cluster has no key for backups: run `ecsctl cluster backup enable backup.key`"
	case !s.cfg.Store.Configured():
		reason = "the cluster has no object store for its backups: run `ecsctl cluster set object_store=URL` (docs/operate/object-store.md)"
	case sn.LogVersion() < state.LogVersionBackups || !s.cfg.Store.Enabled():
		return state.ErrLogVersionPending("a backup into the object store")
	default:
		return nil
	}
	return &task.Error{Code: task.CodeBadRequest, Message: reason}
}

// Take writes a backup into the store, within api.BackupWithin. It fails with task.CodeBadRequest if
// backups are not set up, and with task.CodeStoreFails if the store fails.
func (s *Service) Take(ctx context.Context) (api.Backup, error) {
	ctx, cancel := context.WithTimeout(ctx, api.BackupWithin)
	defer cancel()
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return api.Backup{}, ctx.Err()
	}
	if err := s.cfg.State.Sync(ctx); err != nil {
		return api.Backup{}, err
	}
	if err := s.obstacle(); err != nil {
		return api.Backup{}, err
	}
	id := newID()
	sum := sha256.New()
	e, err := s.store(ctx, id, s.cfg.Policy().Key, sum)
	if err != nil {
		failed := state.ForgetBackups{}
		if !errors.Is(ctx.Err(), context.Canceled) {
			failed.Failure = messageOf(err)
		}
		if e.Bytes == 0 { // otherwise the backup may be listed despite the error, and the Pruner finds out
			failed.IDs = []string{id}
		}
		s.abandon(ctx, failed)
		return api.Backup{}, err
	}
	s.cfg.Log.InfoContext(ctx, "backup stored", "backup", id, "bytes", e.Bytes, "index", e.Index)
	checksum, err := e.Checksum(sum)
	if err != nil {
		return api.Backup{}, err
	}
	// If this fails, the Pruner finds the backup in the catalog and completes its record.
	return api.Backup{ID: id, Time: e.Time, Bytes: e.Bytes, Key: e.Key}, complete(ctx, s.cfg.State, e, checksum)
}

func complete(ctx context.Context, s State, e backupfile.Entry, checksum string) error {
	record := state.AdvanceBackup{ID: e.ID, Index: e.Index, Complete: true, Bytes: e.Bytes, Checksum: checksum}
	return s.Change(ctx, record, "record a backup")
}

// store writes a backup and lists it in the catalog. It also writes the backup's stream to sum. After an error, the
// entry has a size only if the backup may be listed.
func (s *Service) store(ctx context.Context, id, key string, sum io.Writer) (backupfile.Entry, error) {
	catalog, ok := s.cfg.catalog()
	e := backupfile.Entry{ID: id, Cluster: catalog.Cluster, Name: s.cfg.Cluster, Time: time.Now().UTC(), Key: backupfile.Fingerprint(key)}
	if s.cfg.Keys == nil {
		return e, &task.Error{Code: task.CodeBadRequest, Message: fmt.Sprintf(
			"control node %s does not have the key of the cluster's CA, which a backup needs: set ca_key on it, or use a control node that has it", s.cfg.Node)}
	}
	url := s.cfg.Store.URL()
	sn, err := s.begin(ctx, state.BeginBackup{ID: id, Kind: state.BackupInStore, Key: e.Key})
	if err != nil {
		return e, err
	}
	e.Recovery, e.Index = sn.Recovery(), sn.Index()
	e.Bytes, err = s.upload(ctx, e, key, sn, sum)
	if err == nil && (!ok || url != s.cfg.Store.URL()) {
		err = errors.New("the setting object_store has changed meanwhile")
	}
	if err == nil {
		err = catalog.Add(ctx, e)
		// A full store may accept the stream and refuse the entry. Such a backup must not keep its space for an hour.
		if err != nil && !errors.Is(err, context.DeadlineExceeded) {
			if removal := catalog.Remove(ctx, id); removal == nil {
				e.Bytes = 0
			}
		}
	}
	if err != nil {
		return e, &task.Error{Code: task.CodeStoreFails, Message: fmt.Sprintf("control node %s could not write the backup: %v", s.cfg.Node, err)}
	}
	return e, nil
}

// messageOf returns the text of an error without its code.
func messageOf(err error) string {
	if refusal, ok := errors.AsType[*task.Error](err); ok {
		return refusal.Message
	}
	return err.Error()
}
