package cluster

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"strings"

	"ecs/cmd/ecsctl/cli"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/proto/api"
)

// repeat ends errors after which the same command can be run again.
const repeat = "; solve this problem and run the same command again"

// JoinToken returns the join token from the flag or the environment.
func JoinToken(e *cli.Env, given string) (api.JoinToken, error) {
	text := e.Vars.Pick(given, "ECS_JOIN_TOKEN", "")
	if text == "" {
		return api.JoinToken{}, cli.Usagef("a join token is required: create one with `ecsctl ca token`, and pass it with --token or ECS_JOIN_TOKEN")
	}
	token, err := api.ParseJoinToken(text)
	if err != nil {
		return token, cli.Usagef("%w", err)
	}
	return token, nil
}

// Credential is what authorises a new node to join.
type Credential struct {
	Token api.JoinToken
	// identify, if set, returns a signed identity for a certificate request, which is used
	// instead of the token's secret. The token then has only the authority's Pin.
	Identify func(ctx context.Context, role string, request []byte) (string, error)
}

// unused says after an error that a token can still be used.
func (c Credential) unused() string {
	if c.Identify != nil {
		return ""
	}
	return "The token has not been used. "
}

// NewNode is a node that is to join.
type NewNode struct {
	Role  string
	Files clusterfiles.Places
	// data is the id of the node to which the data directory belongs; empty: to none.
	data string
	// ready is called when all files exist except the certificate. It may be nil.
	ready func() error
}

// Admit gets a certificate with the credential and writes all files of the node. It stores
// the node's private key first. With the same key a token can be used again, so admit may be
// repeated after any error.
func Admit(ctx context.Context, e *cli.Env, n NewNode, with Credential) (*api.Admitted, error) {
	if err := sealed(e.Target.Endpoints()); err != nil {
		return nil, err
	}
	if _, err := os.Lstat(n.Files.Cert); !errors.Is(err, fs.ErrNotExist) {
		return nil, errors.Join(err, fmt.Errorf("%s exists already and is never overwritten. If you do not need this certificate, move it away", n.Files.Cert))
	}
	key, err := clusterfiles.Begin(n.Files, with.Token.Pin)
	if err != nil {
		if with.Identify == nil {
			err = fmt.Errorf("the token has not been used: %w", err)
		}
		return nil, fmt.Errorf("%w%s", err, repeat)
	}
	ask, err := n.request(ctx, key, with)
	if err != nil {
		return nil, err
	}
	got, err := askIn(ctx, e, n, with, ask)
	if err != nil {
		return nil, err
	}
	files, err := admitted(with.Token, got, key)
	if err != nil {
		return nil, err
	}
	if files.Settings, err = clusterSettings(n.Role, got); err != nil {
		return nil, err
	}
	files.Ready = n.ready
	if err := clusterfiles.WriteAdmission(n.Files, files); err != nil {
		if with.Identify == nil {
			return nil, fmt.Errorf("write the node's files: %w%s. The token remains valid for this node until it expires", err, repeat)
		}
		return nil, fmt.Errorf("write the node's files: %w%s", err, repeat)
	}
	return got, nil
}

// request returns a request for everything for which the node has no file yet.
func (n NewNode) request(ctx context.Context, key []byte, with Credential) (api.Admission, error) {
	ask := api.Admission{Role: n.Role}
	request, err := pki.RequestFor(key)
	if err != nil {
		return ask, fmt.Errorf("the node's key can't be used: %s: %w. %sMove that file away and run the same command again: it creates a new key", n.Files.Key, err, with.unused())
	}
	ask.Request = string(request)
	sum, err := pki.RequestSum(request)
	if err == nil && n.data != "" && n.data != pki.NodeID(sum) {
		err = cli.Usagef("the data directory of this daemon belongs to node %s, whose key is not on this machine. %s"+
			"To join as a new node, stop the daemon, empty its data directory, start it, and run the same command again", n.data, with.unused())
	}
	switch {
	case err != nil:
	case with.Identify != nil:
		ask.Identity, err = with.Identify(ctx, n.Role, request)
	default:
		ask.Token = with.Token.String()
	}
	if n.Files.CAKey != "" {
		_, missing := os.Lstat(n.Files.CAKey)
		ask.AuthorityKey = missing != nil
	}
	return ask, err
}

// askIn sends the request to a control node.
func askIn(ctx context.Context, e *cli.Env, n NewNode, with Credential, ask api.Admission) (*api.Admitted, error) {
	client, err := clientByPin(e, with)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	got, err := client.Admit(ctx, ask)
	switch {
	case err != nil && with.Identify != nil:
		return nil, fmt.Errorf("ask %s for a certificate with this instance's identity: %w", strings.Join(e.Target.Endpoints(), ", "), err)
	case err != nil:
		return nil, notAdmitted(e, err, n)
	}
	if ask.AuthorityKey && got.AuthorityKey == "" {
		return nil, fmt.Errorf("the control node that answered did not send the authority's key, which this node needs for %s", n.Files.CAKey)
	}
	return got, nil
}

// admitted checks that the answer comes from the authority that the token names, and that
// the certificate is for this key.
func admitted(token api.JoinToken, got *api.Admitted, key []byte) (clusterfiles.Admission, error) {
	authority, cert := []byte(got.Authority), []byte(got.Certificate)
	pin, err := pki.Pin(authority)
	if err == nil && pin != token.Pin {
		err = errors.New("the answer comes from another authority than the one in the token, so another cluster or an attacker answered")
	}
	if err == nil {
		_, err = pki.NewNode(authority, cert, key)
	}
	if err == nil && got.AuthorityKey != "" {
		_, err = pki.LoadCA(authority, []byte(got.AuthorityKey))
	}
	gossipKey, gossipErr := base64.StdEncoding.DecodeString(got.GossipKey)
	sealKey, sealErr := base64.StdEncoding.DecodeString(got.SealKey)
	return clusterfiles.Admission{Authority: authority, Cert: cert, Key: key, GossipKey: gossipKey, SealKey: sealKey, AuthorityKey: []byte(got.AuthorityKey)},
		errors.Join(err, gossipErr, sealErr)
}

// sealed returns an error for endpoints to which secrets would be sent without
// encryption.
func sealed(urls []string) error {
	for _, text := range urls {
		u, err := url.Parse(text)
		if err != nil {
			return cli.Usagef("endpoint %q: %w", text, err)
		}
		ip := net.ParseIP(u.Hostname())
		if u.Scheme != "https" && u.Hostname() != "localhost" && (ip == nil || !ip.IsLoopback()) {
			return cli.Usagef("%s: a join token must not be sent over a network without encryption: use an https:// endpoint", text)
		}
	}
	return nil
}
