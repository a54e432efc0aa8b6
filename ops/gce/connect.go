package gce

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"time"

	"ecs/internal/gce"
	"ecs/internal/pki"
	"ecs/internal/wait"
)

// controlName is the server name for which every control node answers with a certificate
// of the cluster's own authority, also if it has another one for its callers.
const controlName = "control.ecs.internal"

// Endpoint is how a running cluster is reached from outside: its address, and the hash
// of the authority that signs the certificates of its control nodes.
type Endpoint struct {
	Address   string
	Authority [32]byte
	condition string // see Access.condition
}

// URL returns the address of the HTTP API.
func (d Endpoint) URL() string { return "https://" + net.JoinHostPort(d.Address, "443") }

// Transport returns a transport that accepts only control nodes of this cluster. The load
// balancer keeps connections to machines that are gone, so pings find out.
func (d Endpoint) Transport() *http.Transport {
	return &http.Transport{
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := (&net.Dialer{Timeout: 5 * time.Second, KeepAlive: 5 * time.Second}).DialContext(ctx, network, address)
			return conn, d.explain(err)
		},
		TLSHandshakeTimeout: 5 * time.Second, ForceAttemptHTTP2: true, TLSClientConfig: d.trust(nil),
		HTTP2: &http.HTTP2Config{SendPingTimeout: 5 * time.Second, PingTimeout: 5 * time.Second},
	}
}

// explain adds to the error of a connection, which may be nil, where callers have to be.
func (d Endpoint) explain(err error) error {
	if err == nil || d.condition == "" {
		return err
	}
	return fmt.Errorf("%w (this machine must be %s)", err, d.condition)
}

// trust checks certificates by the authority and not by host names. saw is called with
// each accepted chain; it may be nil.
func (d Endpoint) trust(saw func([]*x509.Certificate)) *tls.Config {
	return &tls.Config{ServerName: controlName, InsecureSkipVerify: true, VerifyConnection: func(state tls.ConnectionState) error {
		if err := pki.VerifyPublic(state.PeerCertificates, d.Authority, time.Now()); err != nil {
			return err
		}
		if saw != nil {
			saw(state.PeerCertificates)
		}
		return nil
	}}
}

// saveAuthority writes the certificate of the cluster's authority to a file, for other
// clients. It fails while no control node answers.
func (d Endpoint) saveAuthority(ctx context.Context, file string) error {
	var authority *x509.Certificate
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: 5 * time.Second}, Config: d.trust(func(chain []*x509.Certificate) {
		if i := slices.IndexFunc(chain, func(c *x509.Certificate) bool { return sha256.Sum256(c.Raw) == d.Authority }); i >= 0 {
			authority = chain[i]
		}
	})}
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(d.Address, "443"))
	if err != nil {
		return d.explain(err)
	}
	if err := conn.Close(); err != nil {
		return err
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: authority.Raw})
	if err := os.WriteFile(file, text, 0o644); err != nil {
		return fmt.Errorf("save the cluster's CA: %w", err)
	}
	return nil
}

// Endpoint returns how to reach the running cluster. It does not wait for it.
func (m *Manager) Endpoint(ctx context.Context) (Endpoint, error) {
	address, err := m.Address(ctx)
	if err != nil {
		return Endpoint{}, err
	}
	all, err := m.Instances(ctx)
	if err != nil && !Partial(err) {
		return Endpoint{}, err
	}
	for _, i := range ofRole(all, roleControl) {
		if pin := gce.ParseAuthority(i.Authority); pin != nil && address != "" {
			return Endpoint{Address: address, Authority: *pin, condition: m.d.Access.condition()}, nil
		}
	}
	if err != nil {
		return Endpoint{}, err
	}
	if len(all) == 0 {
		return Endpoint{}, m.d.noCluster()
	}
	return Endpoint{}, fmt.Errorf("%w. %s", errNotFormed, m.d.whereToLook(all))
}

func (d *Deployment) noCluster() error {
	return fmt.Errorf("the project %s has no cluster %s: create it with `ecsctl dep create %s`, or bring a lost one back with `ecsctl dep restore %[3]s`", d.Project, d.Name, d.Path)
}

var errNotFormed = errors.New("the cluster has not formed yet: no control instance has a certificate")

// whereToLook says where the messages of the first control node are.
func (d *Deployment) whereToLook(all []*Instance) string {
	controls := ofRole(all, roleControl)
	if len(controls) == 0 {
		return fmt.Sprintf("It has no control instance: run `ecsctl dep create %s` again, or `ecsctl dep restore %[1]s` if they were lost", d.Path)
	}
	first := controls[max(0, slices.IndexFunc(controls, func(i *Instance) bool { return i.Founder }))]
	return "The log of the first one: " + d.logOf(first)
}

// AwaitCluster waits until the cluster answers at its address, and saves the
// certificate of its authority beside deployment.json.
func (m *Manager) AwaitCluster(ctx context.Context, within time.Duration) (Endpoint, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, within, errTooLong)
	defer cancel()
	told, last := "", error(errNotFormed)
	for {
		state := "the first control node makes the cluster"
		endpoint, err := m.Endpoint(ctx)
		if err == nil {
			state = "the cluster responds at " + endpoint.URL()
			if err = endpoint.saveAuthority(ctx, m.d.Local().AuthorityFile); err == nil {
				return endpoint, nil
			}
		} else if !errors.Is(err, errNotFormed) && !Partial(err) && ctx.Err() == nil {
			return Endpoint{}, err
		}
		if all, _ := m.Instances(ctx); !formed(all) { // Endpoint handles an error of the list
			if failed := m.setups.failures(ctx, all); len(failed) > 0 {
				return Endpoint{}, giveUp(m.d, failed[0], "create")
			}
		}
		if ctx.Err() == nil {
			last = err
		}
		if state != told {
			m.project.say("waiting for up to %s until %s", within, state)
			told = state
		}
		if wait.Sleep(ctx, m.lookEvery) != nil {
			if context.Cause(ctx) == errTooLong {
				return Endpoint{}, fmt.Errorf("after %s: %w", within, last)
			}
			return Endpoint{}, context.Cause(ctx)
		}
	}
}

var errTooLong = errors.New("it took too long")
