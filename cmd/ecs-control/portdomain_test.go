package main

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/internal/daemon"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/ops/check/doctor"
	"ecs/proto/api"
)

// portCertificate returns the flags for a certificate that has this much time left, and its authority.
func portCertificate(t *testing.T, name string, left time.Duration) (flags []string, roots *x509.CertPool) {
	t.Helper()
	issued, file := time.Now().Add(-time.Hour), filepath.Join(t.TempDir(), "port.pem")
	ca, err := pki.NewCA("browsers", issued)
	if err != nil {
		t.Fatal(err)
	}
	cert, key, err := ca.IssuePublic([]string{name}, issued, time.Hour+left)
	if err := errors.Join(err, os.WriteFile(file, slices.Concat(cert, key), 0o600)); err != nil {
		t.Fatal(err)
	}
	roots = x509.NewCertPool()
	roots.AppendCertsFromPEM(ca.CertPEM())
	return []string{"--port-cert", file, "--port-key", file}, roots
}

func TestAnUnusableWildcardCertificateIsRefused(t *testing.T) {
	dir, flags := nodeFiles(t, pki.RoleControl)
	flags = append(flags, "--http-addr", ":8448", "--ca-key", filepath.Join(dir, clusterfiles.CAKey))
	good, _ := portCertificate(t, "*.ports.test", time.Hour)
	single, _ := portCertificate(t, "ports.test", time.Hour)
	for want, more := range map[string][]string{
		"must be set together":          good[:2],
		"does not match":                slices.Concat(good[:2], single[2:]),
		"is not a wildcard certificate": single,
		"serves plain HTTP":             append(good, "--insecure-listen"),
	} {
		if status, said := checkConfig(slices.Concat(flags, more)...); status != daemon.ExitUsage || !strings.Contains(said, want) {
			t.Errorf("got status %d, want %q: %s", status, want, said)
		}
	}
}

// The node signs the certificate of its API itself, and has the wildcard of another authority.
func TestAnOperatorSetsUpAPortDomain(t *testing.T) {
	flags, roots := portCertificate(t, "*.ports.test", 2*pki.Soon)
	n := startLiveWith(t, true, append(flags, "--api-domain", "ecs.company.test")...)
	toNode := &http.Transport{DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, n.http)
	}}
	check := doctor.Visitor{Endpoints: []string{"https://" + n.http}, Roots: roots, Transport: toNode}.Check(n.client)
	for _, step := range []struct {
		domain   string
		refused  bool
		severity doctor.Severity
		detail   string
	}{
		{"ports.company.test", true, doctor.OK, "has none"},
		{"other.test", false, doctor.Fault, "is not for *.other.test"},
		{"ports.test", false, doctor.OK, "leads to ECS"},
	} {
		_, err := n.client.ChangeSettings(t.Context(), map[string]*string{"port_domain": &step.domain})
		if errors.Is(err, &api.Problem{Code: api.CodeBadRequest}) != step.refused {
			t.Fatalf("%s: got %v, want refused to be %v", step.domain, err, step.refused)
		}
		if found := doctor.Run(t.Context(), []doctor.Check{check}); len(found) != 1 || found[0].Severity != step.severity || !strings.Contains(found[0].Detail, step.detail) {
			t.Errorf("%s: got %v, want %s with %q", step.domain, found, step.severity, step.detail)
		}
	}
}

func TestAnExpiredWildcardCertificateWarnsButLeavesTheNodeReady(t *testing.T) {
	flags, _ := portCertificate(t, "*.ports.test", -time.Minute)
	n := startLiveWith(t, false, flags...)
	within(t, time.Minute, "a ready node that warns of the certificate", func() bool {
		c, err := n.client.Cluster(t.Context())
		return err == nil && c.Health.Ready && slices.ContainsFunc(c.Health.Warnings, func(w string) bool {
			return strings.Contains(w, "expired") && strings.Contains(w, "--port-cert")
		})
	})
}
