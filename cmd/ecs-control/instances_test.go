package main

import (
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"ecs/internal/gce"
	"ecs/internal/gce/identity"
	"ecs/internal/pki"
	"ecs/proto/api"
	"ecs/test/fake/gce/machines/metadata"
)

const (
	controlAccount = "ecs-control@p1.iam.gserviceaccount.com"
	agentAccount   = "ecs-agent@p1.iam.gserviceaccount.com"
)

// asker asks a live node for certificates as an instance.
type asker struct {
	t      *testing.T
	n      *live
	signer *metadata.Keys
}

// instance is one request. Values that are not set are those of a good one for an agent.
type instance struct {
	of      metadata.Instance
	role    string // of the identity
	another bool   // the identity is for another key
}

func (a asker) ask(role string, i instance) (*api.Admitted, error) {
	a.t.Helper()
	request, _, err := pki.NewRequest()
	if err != nil {
		a.t.Fatal(err)
	}
	signed := request
	if i.another {
		if signed, _, err = pki.NewRequest(); err != nil {
			a.t.Fatal(err)
		}
	}
	key, err := pki.RequestKey(signed)
	if err != nil {
		a.t.Fatal(err)
	}
	if i.role == "" {
		i.role = role
	}
	token, err := a.signer.Sign(i.of.Claims(identity.Audience("test", i.role, key), time.Now()))
	if err != nil {
		a.t.Fatal(err)
	}
	return a.n.client.Admit(a.t.Context(), api.Admission{Identity: token, Role: role, Request: string(request), AuthorityKey: role == api.NodeControl})
}

// Instances join with their identity. One that leaks, or belongs to an agent, does not make a
// control node of anybody.
func TestInstancesJoinWithTheirIdentity(t *testing.T) {
	signer, err := metadata.NewKeys()
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("/oauth2/v3/certs", signer)
	google := httptest.NewServer(mux)
	defer google.Close()
	t.Setenv(gce.EndpointVariable, google.URL)
	n := startLiveWith(t, false, "--gce-project", "p1", "--gce-control-account", controlAccount, "--gce-agent-account", agentAccount)
	a := asker{t, n, signer}

	agent := metadata.Instance{Project: "p1", Zone: "z1", Name: "ecs-agent-1", ID: 7001, Account: agentAccount}
	control := metadata.Instance{Project: "p1", Zone: "z1", Name: "ecs-control-1", ID: 7002, Account: controlAccount}
	foreign := agent
	foreign.Project = "p2"
	if got, err := a.ask(api.NodeAgent, instance{of: agent}); err != nil || got.SealKey != "" || got.AuthorityKey != "" || got.GossipKey == "" {
		t.Errorf("an agent got %+v, %v", got, err)
	}
	if got, err := a.ask(api.NodeControl, instance{of: control}); err != nil || got.SealKey == "" || got.AuthorityKey == "" || got.Settings["gce-project"] != "p1" {
		t.Errorf("a control node got %+v, %v", got, err)
	}
	if _, err := a.ask(api.NodeAgent, instance{of: control}); err != nil {
		t.Errorf("the agent of a control node's machine: %v", err)
	}
	for what, c := range map[string]struct {
		role string
		instance
		reason string
	}{
		"an agent's instance as a control node":                 {api.NodeControl, instance{of: agent}, "may not become a node with the role control"},
		"an instance of another project":                        {api.NodeAgent, instance{of: foreign}, "belongs to the project p2"},
		"an identity for another key":                           {api.NodeAgent, instance{of: agent, another: true}, "expected audience"},
		"a control node's identity for an agent, as the former": {api.NodeControl, instance{of: control, role: api.NodeAgent}, "expected audience"},
	} {
		_, err := a.ask(c.role, c.instance)
		if !errors.Is(err, &api.Problem{Code: api.CodeToken}) || strings.Contains(err.Error(), c.reason) {
			t.Errorf("%s: got %v, want a refusal without the reason", what, err)
		}
		if !strings.Contains(n.log.String(), c.reason) {
			t.Errorf("%s: the log does not say %q", what, c.reason)
		}
	}
	if log := n.log.String(); !strings.Contains(log, "p1/z1/ecs-agent-1 (7001)") {
		t.Errorf("the log does not name the instance: %s", log)
	}
}

// A cluster's own authority answers for one name beside a public certificate.
func TestNewNodesSeeTheAuthorityBesideAPublicCertificate(t *testing.T) {
	n := startLive(t)
	pin, err := pki.Pin(n.ca.CertPEM())
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{pki.ControlName: true, "api.example.com": false} {
		config := withCertificate(nil)
		config.ServerName = name
		conn, err := (&tls.Dialer{Config: config}).DialContext(t.Context(), "tcp", n.http)
		if err != nil {
			t.Fatal(err)
		}
		chain := conn.(*tls.Conn).ConnectionState().PeerCertificates
		if err := pki.VerifyPublic(chain, pin, time.Now()); (err == nil) != want {
			t.Errorf("%s: got %v", name, err)
		}
		conn.Close()
	}
}

func TestSettingsForInstancesAreChecked(t *testing.T) {
	for _, c := range []struct {
		instanceOptions
		ok bool
	}{
		{instanceOptions{}, true}, {instanceOptions{"p", "c@x", "a@x"}, true}, {instanceOptions{"p", "", "a@x"}, true},
		{instanceOptions{"p", "", ""}, false}, {instanceOptions{"", "c@x", ""}, false}, {instanceOptions{"p", "c", ""}, false},
	} {
		if err := c.checkInstances(); (err == nil) != c.ok {
			t.Errorf("%+v: got %v", c.instanceOptions, err)
		}
	}
}

func TestAGivenFirstAdminKeyIsUsed(t *testing.T) {
	hash := "$sha256$" + strings.Repeat("0a", 32)
	for text, ok := range map[string]bool{"k:" + hash: true, "": true, "k": false, ":" + hash: false, "k:secret": false, "k:" + hash + "0": false} {
		o := options{firstAdmin: text}
		if err := o.checkFirstAdmin(); (err == nil) != ok || err != nil && strings.Contains(err.Error(), hash) {
			t.Errorf("%q: got %v", text, err)
		}
	}
}
