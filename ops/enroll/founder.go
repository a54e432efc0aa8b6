package enroll

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"ecs/internal/daemon/admin"
	"ecs/ops/usage"
	"ecs/proto/api"
)

const (
	// DefaultName is the name of a cluster whose creator gives none.
	DefaultName = "ecs"
	// InvitationTTL is how long the tokens of an Invitation are valid.
	InvitationTTL = 24 * time.Hour
	// This many nodes can join with the tokens of an Invitation. The number of control nodes is
	// small, because at most 5 of them vote and each one gets the authority's key.
	invitedControls, invitedAgents = 4, 1000
	// foundTimeout limits the first election and the join of this machine's agent together.
	foundTimeout = 2 * time.Minute
)

// Founder creates a cluster whose first member is the control node on this machine.
type Founder struct {
	// Dir is the data directory of the control node. AgentDir is that of an agent which is to
	// join the new cluster, or empty.
	Dir, AgentDir string
	// Endpoints are the URLs at which other machines reach the HTTP API. They are empty if that
	// is the control node's own URL.
	Endpoints []string
	Roots     func() (*x509.CertPool, error) // see Access
	Say       func(string)
	// SetUp, if it is set, is called when a new cluster has formed. Each run calls it until it has succeeded.
	SetUp func(context.Context, Daemon) error
}

// Create creates the cluster, or finishes what an interrupted run has begun, and has the agent
// join. It changes nothing in a cluster that exists. name may be empty.
func (f Founder) Create(ctx context.Context, name string) error {
	control, err := f.Control(ctx)
	if err != nil {
		return err
	}
	if control.About.Awaits != nil {
		err = f.begin(ctx, control, cmp.Or(name, DefaultName))
	} else {
		err = f.checkExisting(control.About, name)
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, foundTimeout)
	defer cancel()
	if err := control.Admin.FoundCluster(ctx, f.Say); err != nil {
		return fmt.Errorf("create the cluster: %w%s", err, repeat)
	}
	isNew, err := Unfinished(control.Files().Files)
	if err != nil {
		return err
	}
	if isNew && f.SetUp != nil {
		if err := f.SetUp(ctx, control); err != nil {
			return fmt.Errorf("%w%s", err, repeat)
		}
	}
	if err := ignoreMissing(os.Remove(markPath(control.Files().Files))); err != nil {
		return err
	}
	return f.JoinAgent(ctx)
}

// ErrOlderDaemon means that the control node was not restarted after an upgrade.
var ErrOlderDaemon = usage.Errorf("the control node runs an older version than this ecsctl: restart it (systemctl restart ecs-control), then run this command again")

// Control finds the control node. If there is none that other machines can reach, the error says what to do.
func (f Founder) Control(ctx context.Context) (Daemon, error) {
	d, err := FindControl(ctx, f.Dir)
	if err != nil {
		return d, err
	}
	return d, f.checkReachable(d.About.API)
}

// FindControl finds the control node of a data directory, and waits until it has read its data. If there is none, or
// that takes too long, the error says what to do.
func FindControl(ctx context.Context, dir string) (Daemon, error) {
	d, err := Connect(ctx, dir)
	switch {
	case err == nil && d.About.Role != api.NodeControl:
		return d, usage.Errorf("the daemon with the data directory %s is an %s, and this command needs a control node", dir, d.About.Role)
	case err == nil && d.About.API == "":
		return d, ErrOlderDaemon
	case err == nil && d.About.Starting:
		return d.awaitData(ctx)
	case errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0:
		return d, usage.Errorf("run this command as root, with sudo")
	case !NotRunning(err):
		return d, err
	}
	if _, missing := exec.LookPath("ecs-control"); missing != nil {
		return d, usage.Errorf("ecs-control is not installed on this machine: install its package, then run this command again")
	}
	return d, usage.Errorf("no control node with the data directory %s is running on this machine: start it (systemctl start ecs-control), then run this command again. "+
		"If it stops again, `journalctl -u ecs-control` has the reason", dir)
}

// checkReachable returns an error if other machines could not use the HTTP API to join.
func (f Founder) checkReachable(own string) error {
	if len(f.Endpoints) > 0 {
		return checkEncrypted(f.Endpoints)
	}
	u, err := url.Parse(own)
	if err != nil {
		return err
	}
	switch ip := net.ParseIP(u.Hostname()); {
	case u.Hostname() == "localhost" || ip != nil && ip.IsLoopback():
		return usage.Errorf("the control node's HTTP API listens on a loopback address, so no other machine could join: " +
			"set http_addr to :8448 in /etc/ecs/control.yaml, restart ecs-control, and run this command again. " +
			"If other machines reach it through a proxy or a load balancer, use --endpoint https://ADDRESS")
	case u.Scheme != "https":
		return usage.Errorf("the control node's HTTP API has no TLS, and a join token must not be sent over a network without encryption: " +
			"remove insecure_listen from its settings, restart ecs-control, and run this command again")
	}
	return nil
}

// CheckFirst returns an error unless this process can give a control node all the files of a cluster's first member.
func (d Daemon) CheckFirst() error {
	if d.Files().Files.CAKey == "" {
		return usage.Errorf("the control node's settings have no file for the key of the cluster's CA: " +
			"set ca_key to /etc/ecs/ca.key in /etc/ecs/control.yaml, restart ecs-control, and run this command again")
	}
	return checkWritable(d.Admin, d.Files())
}

// begin writes the files of a new cluster for a control node that waits for them, and starts it.
func (f Founder) begin(ctx context.Context, control Daemon, name string) error {
	awaited := control.About.Awaits
	if err := control.CheckFirst(); err != nil {
		return err
	}
	if err := writeCluster(name, awaited); err != nil {
		return fmt.Errorf("create the files of a new cluster: %w", err)
	}
	f.Say(fmt.Sprintf("created the CA, keys and first certificate of the cluster %s in %s", name, filepath.Dir(awaited.Files.Cert)))
	return control.Start(ctx)
}

// Start tells a waiting control node that its files exist, and waits until it runs with them.
func (d Daemon) Start(ctx context.Context) error {
	if err := d.Admin.Start(ctx); err != nil {
		return fmt.Errorf("start the control node with its certificate: %w%s", err, repeat)
	}
	return d.awaitStart(ctx)
}

// checkExisting returns an error unless the control node's certificate belongs to the cluster
// that was asked for, and that cluster either runs or was begun on this machine.
func (f Founder) checkExisting(about admin.About, name string) error {
	if name != "" && name != about.Cluster {
		return usage.Errorf("the control node on this machine already belongs to the cluster %s; run this command without a name to get its join commands", about.Cluster)
	}
	ours, err := Unfinished(about.Has.Files)
	if about.Controls > 0 && !ours {
		f.Say("this machine's control node already belongs to the cluster " + about.Cluster + "; nothing is changed")
		return nil
	}
	if err == nil && !ours {
		err = usage.Errorf("the control node on this machine has a certificate for the cluster %s but has not joined it yet: repeat the join command, or use `ecsctl join ADDR`. "+
			"To create a new cluster instead, stop ecs-control, move %s and the other files of that cluster away, and start ecs-control", about.Cluster, about.Has.Files.Cert)
	}
	return err
}

// JoinAgent has the agent on this machine join the cluster, if the machine has one.
func (f Founder) JoinAgent(ctx context.Context) error {
	if f.AgentDir == "" {
		return nil
	}
	control, err := Connect(ctx, f.Dir)
	if err != nil {
		return err
	}
	agent, err := Connect(ctx, f.AgentDir)
	if err != nil {
		if _, missing := exec.LookPath("ecs-agent"); missing == nil {
			f.Say("the agent on this machine is not running: start it (systemctl start ecs-agent), and run `ecsctl cluster init` to have it join")
		}
		return nil
	}
	token := ""
	switch {
	case agent.About.Awaits != nil:
		if token, err = control.Admin.Invite(ctx, api.TokenRequest{Role: api.NodeAgent, TTL: api.Duration(foundTimeout), Uses: 1}); err != nil {
			return fmt.Errorf("create a join token for this machine's agent: %w", err)
		}
	case agent.About.Cluster != control.About.Cluster:
		f.Say("the agent on this machine belongs to another cluster (" + agent.About.Cluster + ") and does not join")
		return nil
	case agent.About.Member:
		return nil
	}
	f.Say("joining this machine's agent")
	return agent.JoinWithToken(ctx, Access{Endpoints: []string{control.About.API}, Roots: f.Roots}, token, []string{control.About.Gossip}, f.Say)
}

// Invitation is what other machines need to join a cluster.
type Invitation struct {
	About                    admin.About // the state of the control node that invites them
	ControlToken, AgentToken string
}

// Invite creates join tokens for further control nodes and agents.
func (f Founder) Invite(ctx context.Context) (i Invitation, err error) {
	control := admin.NewClient(f.Dir)
	if i.About, err = control.About(ctx); err != nil {
		return i, err
	}
	i.ControlToken, err = control.Invite(ctx, api.TokenRequest{Role: api.NodeControl, TTL: api.Duration(InvitationTTL), Uses: invitedControls})
	if err == nil {
		i.AgentToken, err = control.Invite(ctx, api.TokenRequest{Role: api.NodeAgent, TTL: api.Duration(InvitationTTL), Uses: invitedAgents})
	}
	if err != nil {
		return i, fmt.Errorf("create a join token: %w", err)
	}
	return i, nil
}
