// Package control puts a control node together and runs it. It creates the parts, which are the
// packages below this one, connects them to the node's ports, and starts and stops them in order.
package control

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/armon/go-metrics"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"ecs/control/auth"
	"ecs/control/cluster/ca"
	"ecs/control/observe/tracing"
	"ecs/control/replica"
	"ecs/control/store/objects"
	"ecs/internal/access"
	"ecs/internal/gossip"
	"ecs/internal/pki"
	"ecs/internal/pki/seal"
	"ecs/internal/telemetry"
)

// Config configures a control node. All listeners and dial functions are passed in, so
// that a whole cluster can run in memory.
type Config struct {
	ID      string // must never change; the same as in the certificate
	Name    string // for people
	Zone    string
	Version string
	Cluster string // name in the certificate authority's certificate

	DataDir string // contains raft/; unused if Stores is set
	// BootstrapExpect is how many control nodes must be visible in gossip before they
	// form a new cluster: 1, 3 or 5. With 0 the node never forms one, and waits to join.
	// A node with state ignores this.
	BootstrapExpect int

	// Addresses that others dial, host:port.
	HTTPAdvertise, RPCAdvertise, RaftAdvertise string

	HTTP, Health, RPC net.Listener
	Raft              replica.StreamLayer
	Stores            *replica.Stores // nil: on disk in DataDir
	Gossip            gossip.Config   // Self is set by New

	ServerCreds credentials.TransportCredentials
	DialPeer    func(addr string) (*grpc.ClientConn, error) // another control node
	DialAgent   func(addr string) (*grpc.ClientConn, error) // an agent's output port
	Peer        func(context.Context) (pki.Identity, error)

	// Settings are this node's local values for the settings of the cluster; see package settings.
	Settings map[string]string
	// DialWebhook connects to the receiver of a webhook. Nil: the machine's network, as far as webhook_allow permits.
	DialWebhook func(ctx context.Context, network, addr string) (net.Conn, error)

	// Objects is the object store for results and files. The zero value means none. Its URL and
	// MaxResult must be those of Settings.
	Objects objects.Config

	Seal *seal.Box
	// Keys are the keys of an htpasswd file. They are valid in addition to the replicated
	// ones. Nil: no file.
	Keys *auth.Htpasswd
	// FirstKey, if set, stores the admin key that is created in a cluster without keys.
	FirstKey auth.FirstKey
	// GivenKey, if set, is created instead. It has an id and the hash of a secret that only
	// its operator knows.
	GivenKey *access.Key
	// Auth, if set, replaces both kinds of keys.
	Auth           auth.Authenticator
	Log            *slog.Logger
	Recent         *telemetry.Ring  // the latest lines of Log; nil: they can't be searched
	Audit          *telemetry.Audit // the audit log; nil: none
	Traces         *tracing.Tracer  // exports spans; nil: none
	Metrics        *metrics.Metrics
	MetricsHandler http.Handler
	// Now is a monotonic clock for leases. It must also run while the machine is
	// suspended.
	Now func() time.Duration
	// ScheduleClock, if set, replaces time.Now as the clock by which schedules are due. Simulations let it jump.
	ScheduleClock func() time.Time
	// Authority, if set, lets this node sign certificates for others.
	Authority *ca.Signer
	// Guard, if set, is told which certificates are revoked, so that it refuses them.
	Guard *pki.Node
	// NotAfter is when the node's certificate expires; nil: never.
	NotAfter func() time.Time
	// TLS, if set, secures the HTTP listener. Redirect, if also set, is a port without TLS that
	// redirects clients there. PublicNotAfter is when the certificate of TLS expires.
	TLS            *tls.Config
	Redirect       net.Listener
	PublicNotAfter func() time.Time
	// PortsNotAfter is when the certificate for the addresses of ports expires; nil: they have none of their own.
	PortsNotAfter func() time.Time

	// DrainFor is how long a stopping node still accepts requests after its health check
	// fails, so that load balancers notice. The only control node stops without this
	// delay. The default is 0; production should use 20 s.
	DrainFor time.Duration
	// ShutdownGrace is how long pending HTTP requests then have before they are
	// cancelled. Default 5 s.
	ShutdownGrace time.Duration
	// SnapshotEntries is the number of log entries after which a snapshot is made,
	// SnapshotInterval how often that is checked. Zero: the defaults of
	// replica.DefaultConfig.
	SnapshotEntries  uint64
	SnapshotInterval time.Duration
	// SegmentSize is the size of the log's files in bytes. 0: the default of replica.Config.
	SegmentSize int
	// Fatal must end the process at once. It is called if the disk hangs, the log can't
	// be read or the data is damaged; see replica.Config.
	Fatal func(error)
}

// Validate returns all errors of the configuration at once.
func (c *Config) Validate() error {
	var errs []error
	need := func(ok bool, what string) {
		if !ok {
			errs = append(errs, errors.New(what))
		}
	}
	need(c.ID != "", "a node id is needed")
	need(c.Zone != "", "a zone is needed: --zone")
	need(c.BootstrapExpect == 0 || c.BootstrapExpect == 1 || c.BootstrapExpect == 3 || c.BootstrapExpect == 5,
		"--bootstrap-expect must be 0, 1, 3 or 5: an even number of voters tolerates no more failures than one voter fewer")
	need(c.HTTP != nil && c.RPC != nil && c.Raft != nil && c.Health != nil, "listeners for HTTP, health, RPC and Raft are needed")
	need(c.Stores != nil || c.DataDir != "", "a data directory is needed: --data-dir")
	need(c.Gossip.Keys != nil, "the cluster's gossip key is needed: --gossip-key")
	need(c.Seal != nil, "the cluster's seal key is needed: --seal-key")
	return errors.Join(errs...)
}
