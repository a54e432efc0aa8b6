package main

import (
	"crypto/x509"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"time"

	"go.yaml.in/yaml/v3"

	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/ops/package/shipped"
	"ecs/proto/api"
)

const certLifetime = 90 * 24 * time.Hour

// apiCert returns the file with the certificate and the key of a control node's API.
func (n *node) apiCert() string { return filepath.Join(n.c.dir, n.name+".pem") }

// prepareAPI issues that certificate, and makes the node's client. A certificate that the node signed
// itself would not be valid for the client if the node's clock had jumped forward.
func (n *node) prepareAPI(ca *pki.CA, issued time.Time) error {
	cert, key, err := ca.IssuePublic([]string{n.addr}, issued, certLifetime)
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca.CertPEM())
	n.client, err = api.New([]string{"https://" + n.addr + ":" + httpPort}, n.c.key, n.c.secret, api.WithRoots(roots), api.WithPatience(0))
	return errors.Join(err, os.WriteFile(n.apiCert(), append(cert, key...), 0o600), os.WriteFile(n.c.apiCA(), ca.CertPEM(), 0o600))
}

// apiCA returns the file of the certificate that clients of the API trust.
func (c *cluster) apiCA() string { return filepath.Join(c.dir, "api-ca.crt") }

// write writes the node's settings, which begin with those of the packages.
func (n *node) write() error {
	at := func(port string) string { return n.addr + ":" + port }
	var join []string
	for _, other := range n.c.controls() {
		if other != n {
			join = append(join, other.addr+":"+gossipPort)
		}
	}
	in := func(name string) string { return filepath.Join(n.c.dir, name) }
	settings := map[string]any{
		"name": n.name, "zone": n.zone, "data_dir": string(n.disk()), "join": join, "gossip_addr": at(gossipPort),
		"health_addr": at(healthPort), "ca": in(clusterfiles.CACert), "cert": filepath.Join(n.dir, clusterfiles.NodeCert),
		"key": filepath.Join(n.dir, clusterfiles.NodeKey), "gossip_key": in(clusterfiles.GossipKey), "log_level": "info",
	}
	more := map[string]any{"output_addr": at(outputPort), "cpus": "4", "memory": "4GiB", "witness": n.c.witness, "attempts": n.attempts()}
	installed := map[string]any{} // The agents for processes are another program.
	switch {
	case n.control:
		more = map[string]any{"bootstrap_expect": len(controlZones), "http_addr": at(httpPort), "rpc_addr": at(rpcPort),
			"raft_addr": at(raftPort), "htpasswd": in("htpasswd"), "htpasswd_role": "admin", "seal_key": in(clusterfiles.SealKey),
			"snapshot_entries": n.c.snapshotEntries, "snapshot_interval": "5s", "compare_interval": "3s",
			"ca_key": in(clusterfiles.CAKey), "tls_cert": n.apiCert(), "tls_key": n.apiCert()}
		installed = shipped.Control()
		for _, limit := range []string{"key_rate", "key_concurrency", "key_quota", "address_rate", "address_concurrency"} {
			more[limit] = 0 // there is only one key, with many requests
		}
		if n.c.objects != nil {
			more["object_store"] = n.c.objects.URL
		}
		if n.c.batches {
			more["max_finished"] = fewRecords
		}
	case n.name == unableAgent:
		more["uploads"] = false
	case n.containers:
		delete(more, "witness")
		delete(more, "attempts")
		more["cpus"], more["memory"], more["egress"], more["grace"], more["starts"] = "0.75", "1GiB", !n.c.docker, "1s", 2
		installed, more["egress_allow"] = shipped.Agent(), []string{outsideAddr}
		more["local_images"] = "allow"
		if n.c.direct {
			more["runtime"] = "direct"
		} else if n.c.docker {
			more["runtime"] = "docker"
		}
		var err error
		if more["cdi_dirs"], err = n.makeGPUs(); err != nil {
			return err
		}
		more["fence_socket"] = filepath.Join(n.dir, "fence.sock")
		if err := writeYAML(filepath.Join(n.dir, "fence.yaml"), map[string]any{"socket": more["fence_socket"],
			"state_dir": filepath.Join(n.dir, "fence"), "log_level": "info"}); err != nil {
			return err
		}
	}
	if n.engine != nil {
		more["docker_host"] = n.engine.host()
		more["default_registry"] = "127.0.0.1:1" // in the node's own namespace; see hideImage
	}
	maps.Copy(installed, settings)
	maps.Copy(installed, more)
	return writeYAML(filepath.Join(n.dir, "config.yaml"), installed)
}

func writeYAML(path string, settings map[string]any) error {
	text, err := yaml.Marshal(settings)
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o600)
}
