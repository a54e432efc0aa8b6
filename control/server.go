package control

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/oklog/ulid/v2"
	"golang.org/x/sync/errgroup"

	"ecs/control/api"
	"ecs/control/auth"
	"ecs/control/auth/identity"
	"ecs/control/auth/idtoken"
	"ecs/control/batch"
	"ecs/control/batch/schedule"
	"ecs/control/cluster/ca"
	"ecs/control/cluster/compare"
	"ecs/control/cluster/gossipkey"
	"ecs/control/cluster/health"
	"ecs/control/cluster/membership"
	"ecs/control/cluster/settings"
	"ecs/control/cluster/upgrade"
	"ecs/control/dispatch"
	"ecs/control/intake"
	"ecs/control/limit"
	"ecs/control/limit/room"
	"ecs/control/observe/history"
	"ecs/control/observe/tasklog"
	"ecs/control/peer"
	"ecs/control/place"
	"ecs/control/relay"
	"ecs/control/replica"
	"ecs/control/sandbox"
	"ecs/control/sandbox/tunnel"
	"ecs/control/scheduler"
	"ecs/control/state"
	"ecs/control/store/backups"
	"ecs/control/store/images"
	"ecs/control/store/inputs"
	"ecs/control/store/objects"
	"ecs/control/view"
	"ecs/control/webhook"
	"ecs/internal/access"
	"ecs/internal/gossip"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// Server is one control node.
type Server struct {
	// The program that runs the node calls these parts directly.
	Members    *gossip.Members
	Membership *membership.Node
	Departure  *membership.Departure
	Roster     *membership.Roster
	Health     *health.Reporter
	Keys       *auth.Keys
	Rotator    *gossipkey.Rotator

	cfg Config

	store            *state.Store
	replica          *replica.Node
	directory        *peer.Directory
	controls, agents *peer.Pool // connections to other control nodes, and to agents' output ports
	peers            *peer.Client

	settings *settings.Source
	takeover *membership.Takeover
	upgrader *upgrade.Upgrader
	comparer *compare.Comparer

	sessions  *dispatch.Server
	intake    *intake.Intake
	receipts  *room.Receipts
	scheduler *scheduler.Scheduler
	batches   *batch.Service
	schedules *schedule.Service
	files     *inputs.Keeper
	images    *images.Service
	sandboxes *sandbox.Service
	history   *history.History
	tasklog   *tasklog.Logger
	webhooks  *webhook.Sender

	relay   *relay.Relay
	objects *objects.Store
	monitor *objects.Monitor
	copier  *objects.Copier
	cleaner *objects.Cleaner
	backups *backups.Service

	keyring   *auth.Keyring // nil if Config.Auth is set
	keyUse    *auth.UseRecorder
	issuer    *identity.Issuer
	authority *ca.Authority
	enforcer  *ca.Enforcer

	public, operator *api.Handler // for the HTTP port and for the admin socket
	endWaits         func()       // sends waiting and attached clients to other nodes
}

// New returns a control node. It does no I/O.
func New(cfg Config) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg, store: state.NewStore(state.Limits{}), controls: peer.NewPool(cfg.DialPeer), agents: peer.NewPool(cfg.DialAgent)}
	s.history = history.New(time.Now)
	s.replica = replica.New(s.replicaConfig())
	s.Members = gossip.New(s.gossipConfig())
	s.directory = peer.NewDirectory(cfg.ID, s.replica, s.Members)
	s.peers = peer.NewClient(s.replica, s.store, s.directory, s.controls, cfg.Log)
	cfg.Objects.Seal = cfg.Seal
	s.objects = objects.NewStore(cfg.Objects, s.store.Snapshot)
	var err error
	if s.settings, err = settings.New(s.settingsConfig()); err != nil {
		return nil, err
	}
	s.relay = relay.New(s.peers, s.agents, s.objects, cfg.Log)
	s.monitor, s.cleaner = objects.NewMonitor(s.objects, s.peers, cfg.Log), objects.NewCleaner(s.objects, s.peers, cfg.Log)
	s.copier = objects.NewCopier(s.objects, s.monitor, s.peers, s.relay, cfg.Log)
	s.backups = backups.New(s.backupsConfig())

	s.batches = batch.New(s.peers, place.Possible, cfg.Seal, cfg.Log, batch.Keeping{Store: s.objects, Problem: s.monitor.Problem,
		MaxFinished: s.maxFinished, Agents: s.relay})
	failures := place.NewFailures()
	s.issuer = identity.NewIssuer(cfg.Seal, func() identity.Settings { return s.settings.Current().Identity })
	s.sessions = dispatch.New(dispatch.Config{
		Log: s.replica, Snapshot: s.store.Snapshot, Batches: s.batches, LeaderAddr: s.directory.Leader,
		Election: s.replica, Failures: failures, Peer: cfg.Peer, OpenSecrets: s.openSecrets, Seal: cfg.Seal,
		Issuer: s.issuer, Objects: s.objects, Now: cfg.Now, Logger: cfg.Log, Metrics: cfg.Metrics,
	})
	s.intake = intake.New(s.peers, s.replica, s.store, cfg.Log)
	s.receipts = room.NewReceipts(s.peers.Change)
	s.scheduler = scheduler.New(s.peers, s.sessions, failures, cfg.Log, cfg.Metrics)
	s.files = inputs.NewKeeper(s.objects, s.peers, cfg.Log)
	s.images = images.New(s.peers, s.objects, cfg.Log)
	s.tasklog = tasklog.New(cfg.Log, cfg.Audit, cfg.Traces)
	s.webhooks = webhook.New(webhook.Config{State: s.peers, Seal: cfg.Seal, Dial: cfg.DialWebhook, Log: cfg.Log, Metrics: cfg.Metrics})

	if cfg.Auth == nil {
		s.keyring = auth.NewKeyring(cfg.Keys, access.Role(s.settings.Current().HtpasswdRole.Value), s.peers)
		s.keyring.AcceptPersons(cfg.Seal.MAC)
		s.keyring.LogTo(cfg.Log)
		s.cfg.Auth = s.keyring
	}
	s.upgrader = upgrade.New(upgrade.Config{Version: cfg.Version, FinalizeAfter: func() time.Duration { return s.settings.Current().FinalizeAfter },
		Raft: s.replica, Gossip: s.Members, Peers: s.peers, Log: cfg.Log, Audit: cfg.Audit})
	s.Keys = auth.NewKeys(auth.KeysConfig{State: s.peers, OneVersion: s.upgrader.OneVersion,
		Given: cfg.GivenKey, First: cfg.FirstKey, Log: cfg.Log, Audit: cfg.Audit})
	s.keyUse = auth.NewUseRecorder(s.peers)
	s.authority = ca.New(ca.Config{Signer: cfg.Authority, State: s.peers, Gossip: s.Members, GossipKeys: cfg.Gossip.Keys,
		Keyring: s.keyring, Peer: cfg.Peer, Log: cfg.Log, Audit: cfg.Audit})
	s.enforcer = ca.NewEnforcer(s.peers, cfg.Guard, cfg.Log)
	s.Rotator = gossipkey.New(gossipkey.Config{Raft: s.replica, Peers: s.peers, Directory: s.directory, Gossip: s.Members,
		Keys: cfg.Gossip.Keys, Seal: cfg.Seal, Peer: cfg.Peer, Log: cfg.Log, Audit: cfg.Audit})

	member := membership.Config{Self: s.Members.Self(), Raft: s.replica, Gossip: s.Members, Peers: s.peers,
		Directory: s.directory, DrainFor: cfg.DrainFor, Log: cfg.Log, Audit: cfg.Audit}
	s.Departure = membership.NewDeparture(member)
	s.Membership = membership.NewNode(member, s.Departure, s.Keys.CreatesFirst())
	s.takeover = membership.NewTakeover(member)
	s.Roster = membership.NewRoster(member, s.Departure, s.upgrader, s.sessions)
	s.comparer = compare.New(compare.Config{ID: cfg.ID, Version: cfg.Version,
		Raft: s.replica, Peers: s.peers, Directory: s.directory, Log: cfg.Log})
	s.Health = health.New(health.Config{ID: cfg.ID, Name: cfg.Name, Cluster: cfg.Cluster, Version: cfg.Version, DataDir: cfg.DataDir,
		Raft: s.replica, Gossip: s.Members, Peers: s.peers, Directory: s.directory, Draining: s.Departure.Draining, Room: s.batches.Limits,
		Rotation: s.Rotator.Status, Comparison: s.comparer.Last, NotAfter: cfg.NotAfter, PublicNotAfter: cfg.PublicNotAfter, PortsNotAfter: cfg.PortsNotAfter,
		Objects: s.objects, Monitor: s.monitor, Copier: s.copier, Settings: s.settings.Report, Backups: s.backups.Status})
	s.createAPI()
	return s, nil
}

func (s *Server) maxFinished() int { return s.settings.Current().RecordLimit() }

// Measure reports the node's gauges; see telemetry.Source.
func (s *Server) Measure(set func(name string, value float64, labels ...string)) {
	s.Health.Measure(set)
	s.schedules.Measure(set)
}

// answerMemory limits the output in the answers that are being sent to one owner, in bytes. Requests beyond it get status 503.
const answerMemory = 64 << 20

// createAPI creates the services that act for callers, and the handlers in front of them.
func (s *Server) createAPI() {
	cfg, memory, stopping := &s.cfg, limit.NewBudget(answerMemory), make(chan struct{})
	s.endWaits = sync.OnceFunc(func() { close(stopping) })
	current := &view.View{Reader: s.peers, Explainer: s.scheduler, Batches: s.batches, ApplySettings: s.settings.Refresh,
		Downloads: view.NewDownloads(s.relay.Downloads), Stopping: stopping, Log: cfg.Log}
	admission := &intake.Admission{State: current, Tasks: s.intake, Batches: s.batches, Sealer: cfg.Seal, Objects: s.objects,
		Policy: func() *settings.Policy { return &s.settings.Current().Policy }, CaughtUp: s.peers.CaughtUp, MaxFinished: s.maxFinished,
		NewID: func() task.ID { return task.ID(strings.ToLower(ulid.Make().String())) }, Now: time.Now}
	s.schedules = &schedule.Service{State: s.peers, Admission: admission, Keys: cfg.Auth, Now: time.Now, Log: cfg.Log, Audit: cfg.Audit}
	if cfg.ScheduleClock != nil {
		s.schedules.Now = cfg.ScheduleClock
	}
	s.sandboxes = sandbox.New(sandbox.Config{State: current, Change: s.peers.Change, Admission: admission, Tasks: s.intake, Images: s.images,
		Agents: s.relay, Saves: relay.Saves{Relay: s.relay, Zstd: func() bool { return s.peers.Snapshot().LogVersion() >= state.LogVersionZstd }},
		Space: s.monitor.Space, Limits: tunnel.DefaultLimits, Memory: memory, Log: cfg.Log})

	services := api.Services{
		State: current, Change: s.peers.Change, Admission: admission, Tasks: s.intake, Queue: s.intake, Sandboxes: s.sandboxes,
		Agents: s.relay, Images: s.scheduler, Memory: memory, Schedules: s.schedules, ResultRead: s.receipts.Add,
		Files: s.files, StoredImages: s.images, Monitor: s.monitor, Copier: s.copier, Cleaner: s.cleaner, Backups: s.backups,
		Cluster: s.Health, Roster: s.Roster, Keys: s.Keys, Authority: s.authority, Upgrader: s.upgrader, Settings: s.settings,
		Rotate: s.Rotator.Rotate, KeyUsed: s.keyUse.Used, Issuer: s.issuer, Version: cfg.Version,
		History: s.history, Logs: relay.NewLogs(cfg.ID, cfg.Recent, s.store.Snapshot, s.directory, s.controls, s.agents),
		Log: cfg.Log, Audit: cfg.Audit, Stats: cfg.Metrics, Metrics: cfg.MetricsHandler,
	}
	services.IDTokens = idtoken.NewVerifier(http.DefaultTransport, time.Now, cfg.Log)
	services.OwnIssuer = func() string { return s.issuer.URL(s.store.Snapshot()) }
	services.Webhooks.Tries = s.webhooks.LeadersTries(s.peers)
	if cfg.Traces != nil { // a nil pointer in an interface is not nil
		services.Traces = cfg.Traces
	}
	s.public, s.operator = api.New(services, cfg.Auth), api.New(services, auth.Operator{})
}

func (s *Server) replicaConfig() replica.Config {
	c := replica.DefaultConfig()
	if s.cfg.SnapshotEntries > 0 {
		// Keep the same proportion of entries as in production, so that a follower that
		// was disconnected for a while needs no snapshot.
		c.SnapshotThreshold, c.TrailingLogs = s.cfg.SnapshotEntries, s.cfg.SnapshotEntries+s.cfg.SnapshotEntries/4
	}
	if s.cfg.SnapshotInterval > 0 {
		c.SnapshotInterval = s.cfg.SnapshotInterval
	}
	c.SegmentSize = s.cfg.SegmentSize
	c.ID, c.Addr, c.Stream, c.Stores = s.cfg.ID, s.cfg.RaftAdvertise, s.cfg.Raft, s.cfg.Stores
	if s.cfg.Stores == nil {
		c.Dir = filepath.Join(s.cfg.DataDir, "raft")
	}
	c.Store, c.Logger, c.Metrics, c.Fatal = s.store, s.cfg.Log, s.cfg.Metrics, s.cfg.Fatal
	// The scheduler, the comparer and the enforcer need the replica, so they do not exist yet.
	c.Compose = func(batch []state.Command) func([]state.Outcome) { return s.scheduler.Compose(batch) }
	c.Applied, c.Restored = s.applied, s.history.Restored
	c.History = s.history.Records
	c.Marked = func(sn *state.Snapshot) { s.comparer.Marked(sn) }
	c.Unapplied = func(entries iter.Seq[[]byte]) { s.enforcer.ObeyStored(entries) }
	c.Announced = s.raftAddresses
	c.Closed = true
	return c
}

// raftAddresses returns the addresses that the control nodes announce in gossip, by ID.
func (s *Server) raftAddresses() map[string]string {
	addrs := make(map[string]string)
	for _, m := range s.Members.Controls() {
		addrs[m.ID] = m.RaftAddr
	}
	return addrs
}

func (s *Server) settingsConfig() settings.Config {
	return settings.Config{ID: s.cfg.ID, Name: s.cfg.Name, RPCAddr: s.cfg.RPCAdvertise, Local: s.cfg.Settings, State: s.peers, Audit: s.cfg.Audit, Log: s.cfg.Log,
		Members: func() (ids []string) {
			for _, v := range s.replica.Voters() {
				ids = append(ids, v.ID)
			}
			return ids
		},
		Provisional: s.replica.Provisional,
		CheckStore:  s.objects.CheckChange,
		Apply:       func(v *settings.Values) { s.objects.Configure(v.ObjectStore, int64(v.MaxResult)) },
	}
}

// applied passes the effects of a log entry to the parts that follow the log.
func (s *Server) applied(term uint64, sn *state.Snapshot) {
	if ended := sn.Over(); len(ended) > 0 {
		if now, leading := s.Leading(); leading {
			s.tasklog.Leads(now)
		}
		s.tasklog.Finished(term, ended)
		s.history.Finished(ended)
	}
	s.intake.Applied(sn)
	s.cleaner.Applied(sn)
}

func (s *Server) gossipConfig() gossip.Config {
	cfg, g := &s.cfg, s.cfg.Gossip
	g.Self = gossip.Member{ID: cfg.ID, Name: cfg.Name, Role: string(pki.RoleControl), Zone: cfg.Zone, Version: cfg.Version,
		RPCAddr: cfg.RPCAdvertise, RaftAddr: cfg.RaftAdvertise, HTTPAddr: cfg.HTTPAdvertise, Expect: cfg.BootstrapExpect}
	if cfg.NotAfter != nil {
		g.Self.CertificateEnds = cfg.NotAfter().Unix()
	}
	g.Rejoin = func(ctx context.Context, members []gossip.Member) []string {
		addrs := s.directory.GossipAddrs(s.store.Snapshot())
		if given := cfg.Gossip.Rejoin; given != nil {
			addrs = append(addrs, given(ctx, members)...)
		}
		return addrs
	}
	return g
}

// openSecrets decrypts the secrets of a task.
func (s *Server) openSecrets(id task.ID, sealed []byte) (task.Secrets, error) {
	return intake.OpenSecrets(s.cfg.Seal, id, sealed)
}

// Run serves until ctx ends or a fatal error occurs. When ctx ends, the health check
// fails first. Requests are accepted for another DrainFor and answered within
// ShutdownGrace. Then leadership is transferred and everything stops. The only control
// node skips DrainFor, because no other node could accept its requests.
func (s *Server) Run(ctx context.Context) error {
	// The servers outlive ctx, because they stop after the drain.
	life, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	g, life := errgroup.WithContext(life)
	g.Go(func() error { return s.gossip(life) })
	g.Go(func() error { return s.directory.Run(life) })
	g.Go(func() error { return s.Health.Publish(life) })
	g.Go(func() error { return s.upgrader.Watch(life) })
	g.Go(func() error { return s.replica.Run(life) })
	g.Go(func() error { return s.serveRPC(life) })
	g.Go(func() error { return s.serveHealth(life) })
	g.Go(func() error { return s.serveRedirect(life) })
	g.Go(func() error { return s.Membership.Run(life) })
	g.Go(func() error { return s.takeover.Run(life) })
	g.Go(func() error { return s.catchUp(life) })
	g.Go(func() error { return s.terms(life) })
	g.Go(func() error { return s.peers.Run(life) })
	g.Go(func() error { return s.settings.Run(life) })
	g.Go(func() error { return s.tasklog.Run(life) })
	g.Go(func() error { return s.monitor.Run(life) })
	g.Go(func() error { return s.copier.Run(life) })
	g.Go(func() error { return s.runForBackups(life, s.backups.Run) })
	g.Go(func() error { return s.runForBackups(life, s.backups.ReleaseResults) })
	g.Go(func() error { return s.enforcer.Run(life) })
	g.Go(func() error { return s.keyUse.Run(life) })
	g.Go(func() error { return s.receipts.Run(life) })
	open, closePublic := context.WithCancel(life)
	defer closePublic()
	answered := make(chan struct{})
	g.Go(func() error {
		defer close(answered)
		err := s.servePublic(open)
		if life.Err() == nil && open.Err() != nil && errors.Is(err, context.Canceled) {
			return nil // the other goroutines continue
		}
		return err
	})
	g.Go(func() error {
		if s.Departure.Await(ctx, life) {
			closePublic()
			<-answered
			s.Departure.HandOver(life)
		}
		stop()
		return nil
	})
	err := g.Wait()
	s.operator.Close()
	s.controls.Close()
	s.agents.Close()
	return s.Departure.End(err, ctx.Err() != nil)
}

// gossip starts once the data on disk shows whether this node belongs to a cluster. A
// node that returns must never appear to be one that could form a new cluster.
func (s *Server) gossip(ctx context.Context) error {
	_ = wait.Signal(ctx, s.replica.Ready()) // even if ctx has ended, members.Run must close its listeners
	if s.replica.HasState() || s.replica.Damage() != nil {
		s.Members.Update(func(m *gossip.Member) { m.Bootstrapped = true })
	}
	return s.Members.Run(ctx)
}

// catchUp brings the state up to date for the first time, and then does what had to wait for that.
func (s *Server) catchUp(ctx context.Context) error {
	if err := s.peers.FirstSync(ctx); err != nil {
		return err
	}
	if err := s.Keys.SettleFirst(); err != nil {
		s.cfg.Log.Error("can't handle the stored first admin key", "err", err)
	}
	return nil
}
