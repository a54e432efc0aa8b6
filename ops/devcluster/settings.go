package devcluster

import (
	"fmt"
	"maps"
	"os"
	"slices"

	"go.yaml.in/yaml/v3"

	"ecs/internal/atomicfile"
	"ecs/internal/lazy"
	"ecs/internal/pki/clusterfiles"
	"ecs/ops/package/shipped"
	"ecs/proto/api"
)

// agentGrace is how long a stopped agent lets its tasks finish. It is short, because a
// dev cluster is temporary.
const agentGrace = "1s"

// engineStarts is how many containers all agents together start and remove at the same
// time in their shared engine. With many more, each start takes longer and Engine 20.10
// may hang.
const engineStarts = 6

// The agents run all images of their engine, because these belong to the cluster's only user. Agents of all releases
// know this value.
const localImages, allLocalImages = "local_images", "allow"

// writeSettings writes the YAML files with the settings of the node's daemon and its
// fence. They are those of the packages, except where nodes that share a machine need others.
func (c *cluster) writeSettings(n node, expect int) error {
	settings := shipped.Agent()
	if n.Role == roleControl {
		settings = shipped.Control()
	}
	maps.Copy(settings, map[string]any{
		"name":        n.Name,
		"zone":        n.Zone,
		"data_dir":    c.dataDir(n),
		"join":        c.gossipAddrs(n),
		"gossip_addr": n.Gossip,
		"health_addr": n.Health,
		"ca":          c.path(clusterfiles.CACert),
		"cert":        c.path(n.Name, clusterfiles.NodeCert),
		"key":         c.path(n.Name, clusterfiles.NodeKey),
		"gossip_key":  c.path(clusterfiles.GossipKey),
		"log_level":   "info",
		"log":         c.path(n.Name, logFile), // The daemon then limits the size of this file, which is also its standard error.
	})
	if n.Role == roleControl {
		settings["bootstrap_expect"] = expect
		settings["drain"] = "0s"
		settings["http_addr"] = n.HTTP
		settings["rpc_addr"] = n.RPC
		settings["debug_addr"] = n.Debug
		settings["raft_addr"] = n.Raft
		settings["htpasswd"] = c.path(htpasswdFile)
		settings["ca_key"] = c.path(clusterfiles.CAKey)
		settings["htpasswd_role"] = "admin" // the only key belongs to the cluster's user
		for _, limit := range c.unlimited() {
			settings[limit] = 0
		}
		settings["seal_key"] = c.path(clusterfiles.SealKey)
		if c.TLS {
			settings["tls_cert"], settings["tls_key"], settings["port_domain"] = c.path(APICert), c.path(APIKey), tlsPortDomain
		}
		if c.CompareInterval > 0 { // Control nodes of earlier versions refuse this setting.
			settings["compare_interval"] = c.CompareInterval.String()
		}
		if len(c.WebhookAllow) > 0 { // They refuse this one too.
			settings["webhook_allow"] = c.WebhookAllow
		}
		if c.Agents.DefaultRegistry != "" {
			settings["default_registry"] = c.Agents.DefaultRegistry
		}
	} else {
		settings["output_addr"] = n.Output
		settings["cpus"] = c.Agents.CPUs.String()
		settings["memory"] = c.Agents.Memory.String()
		settings["warm_count"] = c.Agents.WarmCount
		if c.Agents.WarmCount > shipped.WarmCount {
			settings["warm_memory"] = (api.Size(c.Agents.WarmCount) * warmMemory).String()
		}
		settings["docker_host"] = c.DockerHost
		settings["default_registry"] = c.Agents.DefaultRegistry
		settings["insecure_registry"] = c.Agents.InsecureRegistries
		if settings["runtime"] = c.Agents.Runtime; c.Agents.Runtime == "" {
			delete(settings, "runtime") // Agents of earlier versions refuse this setting.
		}
		// Two agents must not hand out the same GPU. Agents of earlier versions refuse this setting.
		if n.Name != firstAgent && hasCDIFiles() {
			settings["cdi_dirs"] = "none"
		}
		settings[localImages] = allLocalImages
		settings["grace"] = agentGrace
		settings["starts"] = max(1, c.Agents.Starts)
		settings["fence_socket"] = "" // none
	}
	c.Store.addTo(settings, n.Role)
	if c.fenced(n) {
		fence := map[string]any{
			"socket": c.path(n.Name, fenceSocket), "state_dir": c.path(n.Name, fenceState), "log_level": "info", "log": c.path(n.Name, fenceLog),
		}
		maps.Copy(fence, c.Settings.of(targetFence))
		settings["fence_socket"] = fence["socket"]
		if err := writeYAML(c.path(n.Name, fenceConfig), fence); err != nil {
			return err
		}
	}
	maps.Copy(settings, c.Settings.of(n.Role, n.Name))
	return writeYAML(c.path(n.Name, configFile), settings)
}

// addLocalImages adds the setting local_images to the agents' files that lack it, as those of release 1.5.0 do. It
// appends a line, because the user may have edited the files.
func (c *cluster) addLocalImages() error {
	for _, n := range c.Nodes {
		if n.Role != roleAgent {
			continue
		}
		path := c.path(n.Name, configFile)
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if localImagesLine().Match(text) {
			continue
		}
		text = fmt.Appendf(text, "\n%s: %s\n", localImages, allLocalImages)
		if err := atomicfile.Write(path, text, 0o600); err != nil {
			return err
		}
	}
	return nil
}

var localImagesLine = lazy.Regexp(`(?m)^local[-_]images *:`)

// unlimited returns the settings of the rate limits to disable.
func (c *cluster) unlimited() []string {
	if c.Limited {
		return nil
	}
	return []string{"key_rate", "key_concurrency", "key_quota", "address_rate", "address_concurrency", "docs_rate", "docs_concurrency"}
}

func writeYAML(path string, settings map[string]any) error {
	text, err := yaml.Marshal(settings)
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o600)
}

// gossipAddrs returns the gossip addresses of the other control nodes.
func (c *cluster) gossipAddrs(self node) []string {
	var addrs []string
	for _, n := range c.Nodes {
		if n.Role == roleControl && n.Name != self.Name {
			addrs = append(addrs, n.Gossip)
		}
	}
	return addrs
}

// firstAgent is the name of the agent that offers this machine's GPUs.
const firstAgent = "a1"

// hasCDIFiles reports whether this machine may have GPUs that an agent would find.
func hasCDIFiles() bool {
	return slices.ContainsFunc([]string{"/etc/cdi", "/var/run/cdi"}, func(dir string) bool {
		entries, _ := os.ReadDir(dir) // Most machines have no such directory.
		return len(entries) > 0
	})
}
