package devcluster

import (
	"context"

	"ecs/proto/api"
)

// Status describes a cluster and its processes.
type Status struct {
	Dir       string   `json:"dir"`
	Cluster   string   `json:"cluster,omitempty"` // the name in certificates and in labels of containers
	Key       string   `json:"key"`
	Secret    string   `json:"secret"`
	Endpoints []string `json:"endpoints"`
	Nodes     []Node   `json:"nodes"`
	// CACert is the file of the authority that clients must trust. It is empty without TLS, and with the user's own certificate.
	CACert string `json:"ca_cert,omitempty"`
	// ObjectStore is the URL of the cluster's object store, if it has one.
	ObjectStore string `json:"object_store,omitempty"`
}

// Node is one node of a cluster.
type Node struct {
	Name   string `json:"name"`
	Role   string `json:"role"` // control | agent
	Zone   string `json:"zone"`
	PID    int    `json:"pid"`             // 0: it is not running
	HTTP   string `json:"http"`            // URL; empty for agents
	Health string `json:"health"`          // URL
	RPC    string `json:"rpc,omitempty"`   // host:port; empty for agents
	Debug  string `json:"debug,omitempty"` // URL of Go's profiles
	Leader bool   `json:"leader"`
	// FencePID is the process of an agent's fence; 0: it has none, or it is not running.
	FencePID int `json:"fence_pid,omitempty"`
	fenced   bool
}

// Missing returns the names of the processes that are not running.
func (s *Status) Missing() (names []string) {
	for _, n := range s.Nodes {
		if n.PID == 0 {
			names = append(names, n.Name)
		}
		if n.fenced && n.FencePID == 0 {
			names = append(names, n.Name+fenceSuffix)
		}
	}
	return names
}

// Client returns a client that uses all control nodes.
func (s *Status) Client(options ...api.Option) (*api.Client, error) {
	return api.New(s.Endpoints, s.Key, s.Secret, append([]api.Option{api.WithRoots(s.Roots())}, options...)...)
}

// ReadStatus returns the current state of the cluster in dir. The error is fs.ErrNotExist
// if there is none.
func ReadStatus(ctx context.Context, dir string) (*Status, error) {
	c, err := open(dir)
	if err != nil {
		return nil, err
	}
	return c.status(ctx)
}

func (c *cluster) status(ctx context.Context) (*Status, error) {
	running, err := c.processes(c.Nodes...).running()
	if err != nil {
		return nil, err
	}
	s := &Status{Dir: c.dir, Cluster: c.Name, Key: c.Key, Secret: c.Secret, CACert: c.caCert(), ObjectStore: c.Store.URL}
	nodes := c.api()
	leader := nodes.leader(ctx)
	if leader != "" {
		s.ObjectStore = nodes.store(ctx, leader, c.Store.URL)
	}
	for _, n := range c.Nodes {
		shown := Node{Name: n.Name, Role: n.Role, Zone: n.Zone, PID: running[n.Name],
			Health: "http://" + n.Health, Leader: n.ID == leader}
		if c.fenced(n) {
			shown.fenced, shown.FencePID = true, running[n.Name+fenceSuffix]
		}
		if n.Role == roleControl {
			shown.HTTP, shown.RPC = nodes.scheme+n.HTTP, n.RPC
			if n.Debug != "" {
				shown.Debug = "http://" + n.Debug + "/debug/pprof/"
			}
			s.Endpoints = append(s.Endpoints, shown.HTTP)
		}
		s.Nodes = append(s.Nodes, shown)
	}
	return s, nil
}
