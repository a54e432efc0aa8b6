package devcluster

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"ecs/internal/atomicfile"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/proto/api"
)

const (
	controlBinary = "ecs-control"
	agentBinary   = "ecs-agent"
	fenceBinary   = "ecs-fence"
	initBinary    = "ecs-init"   // the agent expects it in its own directory
	helperBinary  = "ecs-helper" // and this one beside ecs-init

	roleControl = "control"
	roleAgent   = "agent"

	recordFile   = "cluster.json"
	htpasswdFile = "htpasswd"
	configFile   = "config.yaml" // in the node's directory, like the next ones
	logFile      = "daemon.log"
	pidFile      = "pid"

	// The files of an agent's fence, in the agent's directory.
	fenceConfig = "fence.yaml"
	fenceLog    = "fence.log"
	fencePID    = "fence.pid"
	fenceSocket = "fence.sock"
	fenceState  = "fence"

	// fenceSuffix turns the name of an agent into the name of its fence.
	fenceSuffix = "'s fence"
)

// cluster is the record in a cluster's directory. It knows the nodes and the paths of their files.
type cluster struct {
	dir string // not in the record, because the directory may be moved

	Name       string `json:"cluster"` // in the CA's certificate and in the labels of containers
	Key        string `json:"key"`
	Secret     string `json:"secret"`
	DockerHost string `json:"docker_host,omitempty"`
	MadeDir    bool   `json:"made_dir"` // the directory was created for the cluster, not only its content
	Fenced     bool   `json:"fenced"`   // each agent has a fence, which requires root
	Limited    bool   `json:"limited,omitempty"`
	TLS        bool   `json:"tls,omitempty"`
	// Flags is as in Options. Records up to release 1.4.0 lack it.
	Flags map[string]string `json:"flags,omitempty"`
	// Settings also apply to nodes that are added later.
	Settings overrides `json:"settings,omitempty"`
	// WebhookAllow is as in Options.
	WebhookAllow []string `json:"webhook_allow,omitempty"`
	// CompareInterval is as in Options.
	CompareInterval time.Duration `json:"compare_interval,omitempty"`
	Store           storeSettings `json:"store,omitzero"`
	// Agents contains the settings of all agents, also of those that are added later.
	Agents agentSettings `json:"agents"`
	// FormerEngines are the engines of agents that were removed. What agents share in an engine, such as the
	// network, remains until the whole cluster is removed.
	FormerEngines []string `json:"former_engines,omitempty"`
	// HadAgents, in the records of versions before 1.4.0, means that DockerHost is such an engine.
	HadAgents bool     `json:"had_agents,omitempty"`
	Zones     []string `json:"zones,omitempty"`
	Nodes     []node   `json:"nodes"`
}

// agentSettings are the common settings of all agents of a cluster.
type agentSettings struct {
	CPUs               api.CPU  `json:"cpus"`
	Memory             api.Size `json:"memory"`
	WarmCount          int      `json:"warm_count,omitempty"`
	Runtime            string   `json:"runtime,omitempty"`
	Starts             int      `json:"starts"`
	DefaultRegistry    string   `json:"default_registry,omitempty"`
	InsecureRegistries []string `json:"insecure_registries,omitempty"`
}

// node is one node with its addresses, host:port.
type node struct {
	ID     string `json:"id"`
	Name   string `json:"name"`
	Role   string `json:"role"`
	Zone   string `json:"zone"`
	HTTP   string `json:"http,omitempty"`
	Health string `json:"health"`
	RPC    string `json:"rpc,omitempty"`
	Raft   string `json:"raft,omitempty"`
	Gossip string `json:"gossip"`
	Output string `json:"output,omitempty"`
	Debug  string `json:"debug,omitempty"`
}

// plan determines the names, ids, zones, ports and keys of a cluster. It writes nothing.
func plan(o Options) (*cluster, error) {
	ports, err := FreePorts(5*o.Controls+3*o.Agents, o.HTTPPort)
	if err != nil {
		return nil, err
	}
	next := func() string {
		port := ports[0]
		ports = ports[1:]
		return local(port)
	}
	credentials := clusterfiles.NewCredentials()
	c := &cluster{dir: o.Dir, Name: "dev-" + credentials.Key[:8], DockerHost: o.DockerHost,
		Key: credentials.Key, Secret: credentials.Secret, TLS: o.TLS, Settings: o.Settings, Flags: o.Flags,
		Fenced: os.Geteuid() == 0, Zones: o.Zones, Limited: o.Limits, CompareInterval: o.CompareInterval, WebhookAllow: o.WebhookAllow,
		Agents: agentSettings{CPUs: o.AgentCPUs, Memory: o.AgentMemory, WarmCount: o.WarmCount, Runtime: o.Runtime,
			Starts:          max(1, engineStarts/max(1, o.Agents)),
			DefaultRegistry: o.DefaultRegistry, InsecureRegistries: o.InsecureRegistries}}
	for i := range o.Controls {
		c.Nodes = append(c.Nodes, node{ID: ulid.Make().String(), Name: fmt.Sprintf("c%d", i+1), Role: roleControl,
			Zone: o.Zones[i%len(o.Zones)], HTTP: local(o.HTTPPort + i), Health: next(), RPC: next(), Raft: next(), Gossip: next()})
		if o.Debug {
			c.Nodes[i].Debug = next()
		}
	}
	for i := range o.Agents {
		c.Nodes = append(c.Nodes, node{ID: ulid.Make().String(), Name: fmt.Sprintf("a%d", i+1), Role: roleAgent,
			Zone: o.Zones[i%len(o.Zones)], Health: next(), Gossip: next(), Output: next()})
	}
	return c, c.Settings.check(c.Nodes, c.TLS)
}

// claim creates the record in the cluster's directory, which reserves the directory.
func (c *cluster) claim() error {
	err := os.Mkdir(c.dir, 0o700)
	c.MadeDir = err == nil
	if errors.Is(err, fs.ErrNotExist) {
		err = os.MkdirAll(c.dir, 0o700)
		c.MadeDir = true
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("make the cluster's directory (--dir chooses another): %w", err)
	}
	if err := checkDir(c.dir); err != nil {
		return err
	}
	text, err := c.record()
	if err != nil {
		return err
	}
	f, err := os.OpenFile(c.path(recordFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return usedDirectory(c.dir)
	}
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Close())
}

func (c *cluster) record() ([]byte, error) {
	text, err := json.MarshalIndent(c, "", "  ")
	return append(text, '\n'), err
}

// save writes the current state of the cluster to the record.
func (c *cluster) save() error {
	text, err := c.record()
	if err != nil {
		return err
	}
	return atomicfile.Write(c.path(recordFile), text, 0o600)
}

// checkDir returns an error if the directory is not empty. It may be missing.
func checkDir(dir string) error {
	entries, err := os.ReadDir(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("read the cluster's directory: %w", err)
	case len(entries) > 0:
		return usedDirectory(dir)
	}
	return nil
}

func usedDirectory(dir string) error {
	return fmt.Errorf("%s is not empty: choose another directory with --dir", dir)
}

// realDir returns the canonical path of a directory, with links resolved as far as it
// exists. The cluster's processes have this path in their command lines.
func realDir(dir string) (string, error) {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	real, err := filepath.EvalSymlinks(abs)
	if errors.Is(err, fs.ErrNotExist) && abs != filepath.Dir(abs) {
		parent, err := realDir(filepath.Dir(abs))
		return filepath.Join(parent, filepath.Base(abs)), err
	}
	return real, err
}

// open reads the cluster's record in dir.
func open(dir string) (*cluster, error) {
	dir = cmp.Or(dir, DefaultDir)
	dir, err := realDir(dir)
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(filepath.Join(dir, recordFile))
	if err != nil {
		return nil, err
	}
	c := &cluster{dir: dir}
	if err := json.Unmarshal(text, c); err != nil {
		return nil, fmt.Errorf("read %s: %w", filepath.Join(dir, recordFile), err)
	}
	return c, nil
}

// certLifetime is much longer than a development cluster is used.
const certLifetime = 365 * 24 * time.Hour

// writeFiles creates the keys, and each node's directory with its settings.
func (c *cluster) writeFiles(o Options) error {
	now := time.Now()
	ca, err := clusterfiles.Init(c.dir, c.Name, now)
	if err != nil {
		return err
	}
	if err := clusterfiles.AppendHtpasswd(c.path(htpasswdFile), clusterfiles.Credentials{Key: c.Key, Secret: c.Secret}); err != nil {
		return err
	}
	if c.TLS {
		if err := c.writeAPICert(ca); err != nil {
			return fmt.Errorf("create the certificate of the HTTP API: %w", err)
		}
	}
	if err := c.prepareStore(o); err != nil {
		return err
	}
	for _, n := range c.Nodes {
		if err := c.writeNode(ca, n, o.Controls); err != nil {
			return err
		}
	}
	return nil
}

// writeNode creates a node's certificate and settings. expect is the number of control
// nodes that form a new cluster, or 0 if the node joins an existing one.
func (c *cluster) writeNode(ca *pki.CA, n node, expect int) error {
	id := pki.Identity{Cluster: c.Name, Role: pki.Role(n.Role), ID: n.ID}
	if err := clusterfiles.IssueNode(ca, id, c.path(n.Name), []string{"127.0.0.1"}, time.Now(), certLifetime); err != nil {
		return fmt.Errorf("create the certificate of %s: %w", n.Name, err)
	}
	if err := c.writeSettings(n, expect); err != nil {
		return fmt.Errorf("write the settings of %s: %w", n.Name, err)
	}
	return nil
}

// fenced reports whether a node has a fence.
func (c *cluster) fenced(n node) bool { return c.Fenced && n.Role == roleAgent }

// daemon returns the process of a node's daemon.
func (c *cluster) daemon(n node) process {
	p := process{name: n.Name, binary: controlBinary, dir: c.path(n.Name),
		config: c.path(n.Name, configFile), log: c.path(n.Name, logFile), pid: c.path(n.Name, pidFile)}
	if n.Role == roleAgent {
		p.binary = agentBinary
	}
	return p
}

// processes returns the processes of some nodes, with each fence before its agent.
func (c *cluster) processes(nodes ...node) (all group) {
	for _, n := range nodes {
		if c.fenced(n) {
			all = append(all, process{name: n.Name + fenceSuffix, binary: fenceBinary, dir: c.path(n.Name),
				config: c.path(n.Name, fenceConfig), log: c.path(n.Name, fenceLog), pid: c.path(n.Name, fencePID)})
		}
		all = append(all, c.daemon(n))
	}
	return all
}

// dataDir returns the absolute path of a node's data.
func (c *cluster) dataDir(n node) string {
	dir := cmp.Or(c.Settings.value(n, "data_dir"), "data")
	if filepath.IsAbs(dir) {
		return dir
	}
	return c.path(n.Name, dir)
}

// engineOf returns the address of an agent's engine, or "" for the local one.
func (c *cluster) engineOf(n node) string {
	return cmp.Or(c.Settings.value(n, "docker_host"), c.DockerHost)
}

// engines returns the addresses of all engines that the cluster's agents use or have used.
func (c *cluster) engines() []string {
	hosts := slices.Clone(c.FormerEngines)
	if c.HadAgents {
		hosts = append(hosts, c.DockerHost)
	}
	for _, n := range c.Nodes {
		if n.Role == roleAgent {
			hosts = append(hosts, c.engineOf(n))
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// path returns the path of a file in the cluster's directory.
func (c *cluster) path(parts ...string) string {
	return filepath.Join(append([]string{c.dir}, parts...)...)
}
