package main

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/internal/daemon"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/proto/api"
)

// said collects a daemon's log.
type said struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (s *said) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.Write(p)
}

func (s *said) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

func within(t *testing.T, limit time.Duration, what string, ok func() bool) {
	t.Helper()
	look := time.NewTicker(20 * time.Millisecond)
	defer look.Stop()
	for late := time.Now().Add(limit); !ok(); <-look.C {
		if time.Now().After(late) {
			t.Fatalf("timed out waiting for: %s", what)
		}
	}
}

func freeAddrs(t *testing.T, n int) []string {
	t.Helper()
	addrs := make([]string, n)
	for i := range addrs {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		addrs[i] = l.Addr().String()
	}
	return addrs
}

// live is one control node, configured as in a deployment: with TLS, and without an
// htpasswd file.
type live struct {
	ca                              *pki.CA
	http, health, rpc, raft, gossip string // addresses
	log                             said
	id, secret                      string // of the first admin key
	data                            string // data directory
	client                          *api.Client
}

// startLive starts a node that runs until the test ends, with a public certificate from
// files.
func startLive(t *testing.T) *live { return startLiveWith(t, false) }

// startLiveWith starts a node with additional flags. If own is set, it signs its public
// certificate itself.
func startLiveWith(t *testing.T, own bool, more ...string) *live {
	t.Helper()
	dir, flags := nodeFiles(t, pki.RoleControl)
	flags = append(flags, more...)
	file := func(name string) string { return filepath.Join(dir, name) }
	addrs := freeAddrs(t, 5)
	n := &live{data: file("data"), http: addrs[0], health: addrs[1], rpc: addrs[2], raft: addrs[3], gossip: addrs[4]}
	flags = append(flags, "--htpasswd", "", "--zone", "a", "--bootstrap-expect", "1", "--drain", "0s", "--ca-key", file(clusterfiles.CAKey),
		"--health-addr", n.health, "--rpc-addr", n.rpc, "--raft-addr", n.raft, "--gossip-addr", n.gossip)
	if own {
		_, port, _ := net.SplitHostPort(n.http)
		flags = append(flags, "--http-addr", "0.0.0.0:"+port)
	} else {
		flags = append(flags, "--http-addr", n.http, "--tls-cert", file("public.crt"), "--tls-key", file("public.key"))
	}
	var err error
	if n.ca, err = clusterfiles.OpenCA(dir); err != nil {
		t.Fatal(err)
	}
	cert, key, err := n.ca.Issue(pki.Identity{Cluster: "test", Role: pki.RoleControl, ID: "public"}, []string{"127.0.0.1"}, time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.WriteFile(file("public.crt"), cert, 0o600), os.WriteFile(file("public.key"), key, 0o600)); err != nil {
		t.Fatal(err)
	}
	signals, ended := make(chan os.Signal, 2), make(chan int, 1)
	go func() { ended <- program().Main(flags, &n.log, &n.log, signals) }()
	t.Cleanup(func() {
		signals <- os.Interrupt
		if status := <-ended; status != daemon.ExitOK {
			t.Errorf("got status %d: %s", status, n.log.String())
		}
	})
	var first []byte
	within(t, 30*time.Second, "the first admin key", func() bool {
		first, err = os.ReadFile(file("data/" + clusterfiles.FirstKey))
		return err == nil && bytes.HasSuffix(first, []byte("\n")) && strings.Contains(n.log.String(), "first admin key made")
	})
	n.id, n.secret, _ = strings.Cut(strings.TrimSpace(string(first)), ":")
	if n.client, err = api.New([]string{"https://" + n.http}, n.id, n.secret, api.WithRoots(n.roots())); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.client.Close)
	return n
}

// roots returns the authorities for clients of the HTTP port.
func (n *live) roots() *x509.CertPool {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(n.ca.CertPEM())
	return roots
}

// TestANewClusterLetsItsOperatorInOverTLS covers the steps from the first admin key to
// the certificate of a new node.
func TestANewClusterLetsItsOperatorInOverTLS(t *testing.T) {
	n := startLive(t)
	fromTokenToNode(t, n.client, n.ca)
	if keys, err := n.client.Keys(t.Context()); err != nil || len(keys) != 1 || keys[0].ID != n.id || keys[0].Role != api.RoleAdmin {
		t.Errorf("got %+v, %v", keys, err)
	}
	if _, err := n.client.RevokeKey(t.Context(), n.id); !errors.Is(err, &api.Problem{Code: api.CodeLastAdmin}) {
		t.Errorf("got %v for the last admin key", err)
	}
	if strings.Contains(n.log.String(), n.secret) {
		t.Error("the secret is in the log")
	}
}

// Without a configured certificate the node signs one itself. Clients that know the
// cluster's authority trust it.
func TestANodeSignsItsOwnPublicCertificate(t *testing.T) {
	n := startLiveWith(t, true)
	fromTokenToNode(t, n.client, n.ca)
	if !strings.Contains(n.log.String(), "a certificate that this node signs with --ca-key, for ") {
		t.Errorf("the log does not say which certificate is served: %s", n.log.String())
	}
	others := withCertificate(nil)
	others.InsecureSkipVerify, others.ServerName = false, "127.0.0.1"
	if admitted(t, n.http, others) {
		t.Error("it is trusted without the cluster's authority")
	}
}

// fromTokenToNode admits one node with a token and revokes it.
func fromTokenToNode(t *testing.T, client *api.Client, ca *pki.CA) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	made, err := client.MakeToken(ctx, api.TokenRequest{Role: api.NodeAgent})
	if err != nil {
		t.Fatal(err)
	}
	request, key, err := pki.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	ask := api.Admission{Token: made.Token, Role: api.NodeControl, Request: string(request)}
	if _, err := client.Admit(ctx, ask); !errors.Is(err, &api.Problem{Code: api.CodeToken}) {
		t.Errorf("got %v for an agent's token as a control node", err)
	}
	ask.Role = api.NodeAgent
	got, err := client.Admit(ctx, ask)
	if err != nil {
		t.Fatal(err)
	}
	node, err := pki.NewNode(ca.CertPEM(), []byte(got.Certificate), key)
	if err != nil || node.Identity() != (pki.Identity{Cluster: "test", Role: pki.RoleAgent, ID: got.Node}) || got.SealKey != "" || len(got.Join) != 1 {
		t.Errorf("got %+v, %v", got, err)
	}
	other, _, err := pki.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	ask.Request = string(other)
	if _, err := client.Admit(ctx, ask); !errors.Is(err, &api.Problem{Code: api.CodeToken}) {
		t.Errorf("got %v for a token that was used", err)
	}
	if _, err := client.RevokeCertificate(ctx, api.RevocationRequest{Node: got.Node}); err != nil {
		t.Error(err)
	}
	if list, err := client.Revocations(ctx); err != nil || len(list) != 1 || list[0].Node != got.Node {
		t.Errorf("got %+v, %v", list, err)
	}
}
