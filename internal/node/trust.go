package node

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/grpc"

	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/internal/telemetry/logrpc"
	"ecs/proto/ecs/v1/rpc"
)

// Trust contains the settings for the certificates and keys of this node and its cluster.
type Trust struct {
	CA, Cert, Key, GossipKey string
	Await                    bool

	// The result of Load, and the reason why a renewed certificate was ignored.
	node    *pki.Node
	renewed error

	clusterFile string // set by Use
}

// Define declares the settings.
func (t *Trust) Define(fs *flag.FlagSet) {
	fs.StringVar(&t.CA, "ca", "/etc/ecs/ca.crt", "`FILE` with the certificate of the cluster's CA")
	fs.StringVar(&t.Cert, "cert", "/etc/ecs/node.crt", "`FILE` with this node's certificate, which contains its role and id; a newer one in the data directory, which the node renewed, is used instead")
	fs.StringVar(&t.Key, "key", "/etc/ecs/node.key", "`FILE` with this node's private key")
	fs.StringVar(&t.GossipKey, "gossip-key", "/etc/ecs/gossip.key", "`FILE` with the cluster's gossip key for the first start; later the keys of rotations are used")
	fs.BoolVar(&t.Await, "await-join", false, "if the file of --cert does not exist yet, wait until ecsctl join has created it")
}

// ClusterFile returns the path of the settings that this node got from its cluster, for
// Program.ClusterFile. The file is next to the certificate, because both were received
// together.
func (t *Trust) ClusterFile() string {
	return cmp.Or(t.clusterFile, strings.TrimSuffix(t.Cert, filepath.Ext(t.Cert))+".cluster.yaml")
}

// Use replaces the certificates and keys that the settings name. ClusterFile stays the same.
func (t *Trust) Use(files clusterfiles.Places) {
	t.clusterFile = t.ClusterFile()
	t.CA, t.Cert, t.Key, t.GossipKey = files.CA, files.Cert, files.Key, files.GossipKey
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
		// The scheme passthrough keeps gRPC from resolving the address itself and caching the result.
		return grpc.NewClient("passthrough:///"+addr, slices.Concat(rpc.DialOptions(), []grpc.DialOption{
			grpc.WithTransportCredentials(creds),
			grpc.WithChainUnaryInterceptor(logrpc.UnaryClientCID()),
			grpc.WithChainStreamInterceptor(logrpc.StreamClientCID())}, more)...)
	}
}
