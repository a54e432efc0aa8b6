// Package endpoints finds the servers from which Docker Engine would pull an image, and how it would trust them. The
// agent follows these settings, so that it reaches the registries that `docker pull` reaches on the same machine.
package endpoints

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"hash"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http/httpproxy"

	"ecs/agent/runtime"
	"ecs/internal/registry"
)

// lookUpWithin limits the DNS lookup that finds out whether a registry is in one of the engine's insecure networks.
const lookUpWithin = 10 * time.Second

// Settings holds the settings of one node.
type Settings struct {
	Engine runtime.PullSettings
	// Insecure lists the agent's own insecure registries, each as "host" or "host:port".
	Insecure []string
	Log      *slog.Logger
}

// Of returns the servers for a registry, such as "docker.io", in the order in which they are tried. It reads the
// certificates every time, as the engine does, so new ones need no restart. It fails if they can't be read.
func (s Settings) Of(name string) (all []registry.Endpoint, _ error) {
	// Like the engine, the agent uses registry-mirrors only if no hosts.toml lists other mirrors.
	configured := s.fromHostsFile(name)
	if len(configured) > 1 {
		return configured, nil
	}
	if name == registry.DockerHub {
		for _, mirror := range s.Engine.Mirrors {
			e, err := s.mirror(mirror)
			if err != nil {
				s.Log.Warn("a mirror of Docker Hub can't be used", "mirror", mirror, "err", err)
				continue
			}
			all = append(all, e)
		}
	}
	if configured != nil {
		return append(all, configured...), nil
	}
	own, err := s.endpoint(name, hostOf(name))
	return append(all, own), err
}

// hostOf returns the server of a registry.
func hostOf(name string) string {
	if name == registry.DockerHub {
		return registry.DockerHubHost
	}
	return name
}

func (s Settings) mirror(address string) (registry.Endpoint, error) {
	at, err := url.Parse(address)
	if err != nil {
		return registry.Endpoint{}, err
	}
	e, err := s.endpoint(at.Host, at.Host)
	e.Path = apiRoot(at.Path)
	e.Plain = at.Scheme == "http"
	e.Configured = true
	e.Anonymous = true
	e.Version += " " + address
	return e, err
}

// apiRoot returns the root of the registry API below the path of a server's URL.
func apiRoot(path string) string {
	return strings.TrimSuffix(strings.TrimSuffix(path, "/"), "/v2") + "/v2"
}

// endpoint returns the Endpoint for the server at host. It applies the certificates and other settings that the
// operator has configured for name.
func (s Settings) endpoint(name, host string) (registry.Endpoint, error) {
	proxy := s.proxy()
	e := registry.Endpoint{Host: host, Insecure: s.isInsecure(name), Proxy: proxy.ProxyFunc()}
	if name != registry.DockerHub && len(s.Engine.InsecureNetworks) > 0 {
		e.InsecureByAddress = func(ctx context.Context) bool { return s.inInsecureNetwork(ctx, name) }
	}
	trust := newTrust()
	if s.Engine.CertsDir != "" {
		e.CertsDir = filepath.Join(s.Engine.CertsDir, name)
		err := trust.addDir(e.CertsDir)
		e.Configured = !errors.Is(err, fs.ErrNotExist)
		// With its classic image store, the engine does not read the files of an insecure registry. Broken ones must
		// therefore not keep it from being used.
		if err != nil && e.Configured && !e.Insecure {
			return e, err
		}
	}
	e.TLS = trust.config
	e.Version = trust.version(e.Insecure, s.Engine.InsecureNetworks, *proxy)
	return e, nil
}

// proxy returns the proxy settings of the agent's environment, or else those of the engine.
func (s Settings) proxy() *httpproxy.Config {
	own := httpproxy.FromEnvironment()
	if own.HTTPProxy != "" || own.HTTPSProxy != "" {
		return own
	}
	return &httpproxy.Config{HTTPProxy: s.Engine.HTTPProxy, HTTPSProxy: s.Engine.HTTPSProxy, NoProxy: s.Engine.NoProxy}
}

// OnlyEngineReaches reports whether requests to a registry go through a proxy whose password only the engine knows.
func (s Settings) OnlyEngineReaches(name string) bool {
	if !s.Engine.OnlyEngineReaches() {
		return false
	}
	choose := s.proxy().ProxyFunc()
	return slices.ContainsFunc([]string{"https", "http"}, func(scheme string) bool {
		proxy, _ := choose(&url.URL{Scheme: scheme, Host: hostOf(name)})
		return proxy != nil && proxy.User != nil
	})
}

// isInsecure reports whether a registry needs no valid certificate, judging by its name alone.
func (s Settings) isInsecure(name string) bool {
	bare := (&url.URL{Host: name}).Hostname()
	listedByAgent := slices.Contains(s.Insecure, name) || slices.Contains(s.Insecure, bare)
	if listedByAgent || slices.Contains(s.Engine.Insecure, name) {
		return true
	}
	ip, err := netip.ParseAddr(bare)
	if err != nil {
		return bare == "localhost"
	}
	return ip.Unmap().IsLoopback() || s.isInsecureAddress(ip)
}

// inInsecureNetwork reports whether an address of a registry is in one of the engine's insecure networks.
func (s Settings) inInsecureNetwork(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, lookUpWithin)
	defer cancel()
	// A name that can't be resolved is in no network.
	addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", (&url.URL{Host: name}).Hostname())
	return slices.ContainsFunc(addresses, s.isInsecureAddress)
}

func (s Settings) isInsecureAddress(ip netip.Addr) bool {
	return slices.ContainsFunc(s.Engine.InsecureNetworks, func(n netip.Prefix) bool { return n.Contains(ip.Unmap()) })
}

// trust collects the certificates for one server.
type trust struct {
	config *tls.Config
	// read is a hash of the files that were read.
	read hash.Hash
}

func newTrust() trust { return trust{config: new(tls.Config), read: sha256.New()} }

// version returns a value for registry.Endpoint.Version, which covers the certificates and the given settings.
func (t trust) version(settings ...any) string {
	fmt.Fprintln(t.read, settings...)
	return fmt.Sprintf("%x", t.read.Sum(nil))
}

// addDir adds the files of a registry's directory. NAME.crt has authorities that are trusted besides those of the
// system, and NAME.cert is a client certificate whose key is in NAME.key. addDir returns fs.ErrNotExist only if there
// is no such directory.
func (t trust) addDir(dir string) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, file := range files {
		path := filepath.Join(dir, file.Name())
		switch filepath.Ext(path) {
		case ".crt":
			err = t.addAuthority(path)
		case ".cert":
			err = t.addClient(path, strings.TrimSuffix(path, ".cert")+".key")
		}
		if err != nil {
			return errors.New(err.Error()) // A missing key must not look like a missing directory.
		}
	}
	return nil
}

func (t trust) addAuthority(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if t.config.RootCAs == nil {
		t.config.RootCAs, err = x509.SystemCertPool()
		if err != nil {
			return fmt.Errorf("read the system's CA certificates: %w", err)
		}
	}
	t.config.RootCAs.AppendCertsFromPEM(text)
	t.read.Write(text)
	return nil
}

func (t trust) addClient(certificate, key string) error {
	pair, err := tls.LoadX509KeyPair(certificate, key)
	if err != nil {
		return fmt.Errorf("client certificate %s (the name of a CA's file must end in .crt): %w", certificate, err)
	}
	t.config.Certificates = append(t.config.Certificates, pair)
	t.read.Write(pair.Certificate[0])
	return nil
}
