package cluster

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"ecs/cmd/ecsctl/cli"
	"ecs/internal/pki"
	"ecs/proto/api"
)

// clientByPin returns a client for control nodes that needs only a new node's credential. It
// authorises the request and names the authority of the control node's certificate. With a
// token, certificates that other clients trust are accepted too.
func clientByPin(e *cli.Env, with Credential) (*api.Client, error) {
	transport := func(trust *tls.Config) *http.Transport {
		return &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: 5 * time.Second}).DialContext,
			TLSHandshakeTimeout: 5 * time.Second, ForceAttemptHTTP2: true, TLSClientConfig: trust}
	}
	usual := &tls.Config{VerifyConnection: noOtherNode}
	if file := e.Vars.Pick(e.Target.CACert, "ECS_CA_CERT", ""); file != "" {
		var err error
		if usual.RootCAs, err = cli.ReadRoots(file); err != nil {
			return nil, err
		}
	}
	// VerifyConnection checks the certificate: it must be signed by the token's
	// authority; host names are not checked.
	pinned := &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(state tls.ConnectionState) error {
		if err := pki.VerifyPublic(state.PeerCertificates, with.Token.Pin, time.Now()); err != nil {
			return &unpinned{err}
		}
		return nil
	}}
	var door http.RoundTripper = &byToken{transport(pinned), transport(usual)}
	if with.Identify != nil {
		// The addresses are those of the control nodes themselves, which have this certificate
		// for this name. Nobody else may answer.
		pinned.ServerName = pki.ControlName
		direct := transport(pinned)
		direct.Proxy, door = nil, direct
	}
	client, err := api.New(e.Target.Endpoints(), "join", "token", api.WithTransport(door))
	if err != nil {
		return nil, cli.Usagef("%w", err)
	}
	return client, nil
}

// noOtherNode refuses the certificate of an agent, because the cluster's authority has
// signed that too.
func noOtherNode(state tls.ConnectionState) error {
	if id, err := pki.IdentityOf(state); err == nil && id.Role != pki.RoleControl {
		return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: fmt.Errorf("it belongs to %s, which is not a control node", id)}
	}
	return nil
}

// unpinned is the error for a server's certificate that does not match the token.
type unpinned struct{ error }

// Unwrap returns the reason.
func (u *unpinned) Unwrap() error { return u.error }

// byToken tries a server whose certificate matches the token first, then one with a
// certificate that is trusted otherwise.
type byToken struct{ pinned, usual *http.Transport }

// RoundTrip implements http.RoundTripper.
func (t *byToken) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.pinned.RoundTrip(r)
	var refused *unpinned
	if !errors.As(err, &refused) {
		return resp, err
	}
	// The server has not received the request, because the handshake failed.
	again := r.Clone(r.Context())
	if r.GetBody != nil {
		if again.Body, err = r.GetBody(); err != nil {
			return nil, err
		}
	}
	if resp, err = t.usual.RoundTrip(again); err != nil {
		if untrusted := new(tls.CertificateVerificationError); errors.As(err, &untrusted) {
			return nil, &unpinned{fmt.Errorf("%w, and it is not trusted otherwise (%w)", refused.error, untrusted)}
		}
		return nil, err
	}
	return resp, nil
}

// CloseIdleConnections is called by http.Client.
func (t *byToken) CloseIdleConnections() {
	t.pinned.CloseIdleConnections()
	t.usual.CloseIdleConnections()
}
