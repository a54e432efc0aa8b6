package daemon

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/grpc"

	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/internal/telemetry"
	"ecs/proto/ecs/v1/rpc"
)

// Place contains the settings for the node's name, zone and addresses.
type Place struct {
	Name, Zone, DataDir string
	Advertise           string
	GossipAddr          string
	Join                List
}

// Define declares the settings.
func (p *Place) Define(fs *flag.FlagSet, dataDir string) {
	host, _ := os.Hostname() // if it fails, --name must be set
	fs.StringVar(&p.Name, "name", host, "`NAME` of the node, for people")
	fs.StringVar(&p.Zone, "zone", autoZone, "`ZONE` of the node; tasks are distributed over the zones; auto: the zone of this Compute Engine instance, and default on other machines")
	fs.StringVar(&p.DataDir, "data-dir", dataDir, "`DIRECTORY` for the node's data")
	fs.StringVar(&p.Advertise, "advertise", "", "`HOST` or address at which others reach this node; default: the address it listens on, else its private address")
	fs.StringVar(&p.GossipAddr, "gossip-addr", ":7946", "`HOST:PORT` for gossip, TCP and UDP")
	fs.Var(&p.Join, "join", "gossip `ADDRESSES` of control nodes, for finding the cluster; on Compute Engine also gce:CLUSTER, for the instances with the labels ecs-cluster=CLUSTER and ecs-role=control")
}

// Check returns all problems of the settings.
func (p *Place) Check() error {
	var faults []error
	for name, value := range map[string]string{"name": p.Name, "zone": p.Zone, "data-dir": p.DataDir} {
		if value == "" {
			faults = append(faults, fmt.Errorf("--%s is required", name))
		}
	}
	if _, _, err := net.SplitHostPort(p.Advertise); err == nil {
		faults = append(faults, errors.New("--advertise must be a host without a port"))
	}
	faults = append(faults, CheckAddr("gossip-addr", p.GossipAddr))
	for _, addr := range p.Join {
		faults = append(faults, checkJoin(addr))
	}
	return errors.Join(faults...)
}

// AdvertiseGossip is like Advertise for gossip, which needs an IP address. It is empty if
// gossip determines the address itself.
func (p *Place) AdvertiseGossip(ctx context.Context) (string, error) {
	if p.Advertise == "" {
		return "", nil
	}
	_, port, err := net.SplitHostPort(p.GossipAddr)
	if err != nil {
		return "", err
	}
	found, err := net.DefaultResolver.LookupIPAddr(ctx, p.Advertise)
	if err != nil {
		return "", fmt.Errorf("find the address of --advertise %s: %w", p.Advertise, err)
	}
	return net.JoinHostPort(found[0].IP.String(), port), nil
}

// CheckAddr returns an error if a setting is not a host:port.
func CheckAddr(setting, addr string) error {
	if _, _, err := net.SplitHostPort(addr); err != nil {
		return fmt.Errorf("--%s: want host:port: %w", setting, err)
	}
	return nil
}

// Trust contains the settings for the certificates and keys of this node and its cluster.
type Trust struct {
	CA, Cert, Key, GossipKey string
	Await                    bool

	// The result of Load, and the reason why a renewed certificate was ignored.
	node    *pki.Node
	renewed error
}

// Define declares the settings.
func (t *Trust) Define(fs *flag.FlagSet) {
	fs.StringVar(&t.CA, "ca", "/etc/ecs/ca.crt", "`FILE` with the certificate of the cluster's authority")
	fs.StringVar(&t.Cert, "cert", "/etc/ecs/node.crt", "`FILE` with this node's certificate, which contains its role and id; a newer one in the data directory, which the node renewed, is used instead")
	fs.StringVar(&t.Key, "key", "/etc/ecs/node.key", "`FILE` with this node's private key")
	fs.StringVar(&t.GossipKey, "gossip-key", "/etc/ecs/gossip.key", "`FILE` with the cluster's gossip key for the first start; later the keys of rotations are used")
	fs.BoolVar(&t.Await, "await-join", false, "if the file of --cert does not exist yet, wait until ecsctl join has created it")
}

// ClusterFile returns the path of the settings that this node got from its cluster, for
// Program.ClusterFile. The file is next to the certificate, because both were received
// together.
func (t *Trust) ClusterFile() string {
	return strings.TrimSuffix(t.Cert, filepath.Ext(t.Cert)) + ".cluster.yaml"
}

// Awaited reports whether the node must wait for its certificate.
func (t *Trust) Awaited() bool {
	_, err := os.Lstat(t.Cert)
	return t.Await && errors.Is(err, fs.ErrNotExist)
}

// Load reads the files. The certificate must be for role. A newer certificate that the
// node renewed in dataDir is used instead of the one in --cert.
func (t *Trust) Load(role pki.Role, dataDir string) (*pki.Node, []byte, error) {
	node, err := pki.LoadNode(t.CA, t.Cert, t.Key)
	if err == nil && node.Identity().Role != role {
		err = fmt.Errorf("%s is for the role %s, want %s", t.Cert, node.Identity().Role, role)
	}
	if t.node, t.renewed = node, nil; err == nil {
		t.renewed = useRenewed(node, dataDir)
	}
	key, keyErr := clusterfiles.ReadKey(t.GossipKey)
	if keyErr != nil {
		keyErr = fmt.Errorf("read the gossip key: %w", keyErr)
	}
	return node, key, errors.Join(err, keyErr)
}

// Dialer returns a function that opens connections to nodes with the given role over
// mutual TLS.
func Dialer(node *pki.Node, role pki.Role, more ...grpc.DialOption) func(addr string) (*grpc.ClientConn, error) {
	creds := node.ClientCredentials(role)
	return func(addr string) (*grpc.ClientConn, error) {
		// passthrough: gRPC must not resolve addresses from gossip, because it would keep
		// the result.
		return grpc.NewClient("passthrough:///"+addr, slices.Concat(rpc.DialOptions(), []grpc.DialOption{
			grpc.WithTransportCredentials(creds),
			grpc.WithChainUnaryInterceptor(telemetry.UnaryClientCID()),
			grpc.WithChainStreamInterceptor(telemetry.StreamClientCID())}, more)...)
	}
}
