package dep

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/cmd/ecsctl/cluster"
	"ecs/internal/daemon/admin"
	"ecs/internal/gce"
	"ecs/internal/gce/identity"
	"ecs/internal/pki"
	"ecs/proto/api"
)

func depJoin(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "join", Args: cli.NoArgs,
		Short: "Have this Compute Engine instance join its cluster; its start-up script runs this",
		Long: "Have this Compute Engine instance join the cluster that its metadata names. The start-up\n" +
			"script of `ecsctl dep create` runs this at each boot, as root. It writes the settings in\n" +
			"/etc/ecs, creates the cluster on the first control instance, and otherwise joins it with\n" +
			"the identity that the instance's metadata server signs. It can be repeated at any time.",
		Example: "  ecsctl dep join"}
	c.RunE = func(c *cobra.Command, _ []string) error {
		j := &instanceJoin{Env: e, etc: cluster.FilesDir, systemctl: systemctl}
		if err := j.read(c.Context()); err != nil {
			return err
		}
		return j.run(c.Context())
	}
	return c
}

const (
	// foundWithin is how long an instance waits for a control node that admits it. The
	// start-up script then runs the command again.
	foundWithin = 5 * time.Minute
	findAgain   = 2 * time.Second
	// scaler is the unit that adds and removes agents.
	scaler = "ecs-scaler.service"
)

// instanceJoin is one run of `ecsctl dep join`.
type instanceJoin struct {
	*cli.Env
	etc       string // directory of the settings
	systemctl func(ctx context.Context, args ...string) error

	self     gce.Self
	cluster  string
	role     string
	bucket   string // with the settings and files of control nodes; "" for agents
	firstKey string // KEY:HASH
	founds   bool   // this instance creates the cluster if no other has
	waits    bool   // this instance's control node is no member yet, so it admits nobody
}

func systemctl(ctx context.Context, args ...string) error {
	if out, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

// read gets what the instance's metadata says about its place in a cluster.
func (j *instanceJoin) read(ctx context.Context) (err error) {
	if j.self, err = gce.ReadSelf(ctx); errors.Is(err, gce.ErrNoInstance) {
		return cli.Usagef("%w: use `ecsctl cluster init` or `ecsctl join` here", err)
	} else if err != nil {
		return err
	}
	founds := ""
	for name, value := range map[string]*string{gce.LabelCluster: &j.cluster, gce.LabelRole: &j.role, "ecs-control-bucket": &j.bucket, "ecs-first-key": &j.firstKey, "ecs-found": &founds} {
		if *value, err = gce.Attribute(ctx, name); err != nil {
			return err
		}
	}
	j.founds = founds == "true"
	if !gce.ValidCluster(j.cluster) || j.role != api.NodeControl && j.role != api.NodeAgent {
		return cli.Usagef("the metadata of the instance %s has no cluster and role (ecs-cluster %q, ecs-role %q): this command is for instances that `ecsctl dep create` made. "+
			"On others use `ecsctl join`", j.self.Name, j.cluster, j.role)
	}
	if os.Geteuid() != 0 {
		return cli.Usagef("run this command as root: sudo ecsctl dep join")
	}
	return nil
}

func (j *instanceJoin) run(ctx context.Context) error {
	if j.role == api.NodeControl {
		if err := j.control(ctx); err != nil {
			return err
		}
	}
	changed, err := j.writeAgent()
	if err != nil {
		return err
	}
	agent, err := j.daemon(ctx, api.NodeAgent, changed)
	if err != nil {
		return err
	}
	if err := j.enter(ctx, agent); err != nil || j.role != api.NodeControl {
		return err
	}
	return j.systemctl(ctx, "enable", "--now", scaler)
}

// daemon returns a daemon of this machine, after a restart if its settings have changed.
func (j *instanceJoin) daemon(ctx context.Context, role string, changed bool) (cluster.DaemonHere, error) {
	unit, dir := "ecs-control", cluster.DataDirs[0]
	if role == api.NodeAgent {
		unit, dir = "ecs-agent", cluster.DataDirs[1]
	}
	if changed {
		j.Progress("the settings of the " + cluster.DaemonOf[role] + " have changed: restarting it")
		if err := j.systemctl(ctx, "restart", unit); err != nil {
			return cluster.DaemonHere{}, err
		}
	}
	client := admin.NewClient(dir)
	about, err := cluster.AboutDaemon(ctx, client, dir)
	if err != nil {
		return cluster.DaemonHere{}, fmt.Errorf("the %s does not answer; `journalctl -u %s` has the reason: %w", cluster.DaemonOf[role], unit, err)
	}
	return cluster.DaemonHere{Client: client, State: about}, nil
}

// control has the control node create the cluster or join it, and tells other instances the
// cluster's authority.
func (j *instanceJoin) control(ctx context.Context) error {
	changed, err := j.writeControl(ctx)
	if err != nil {
		return err
	}
	daemon, err := j.daemon(ctx, api.NodeControl, changed)
	if err != nil {
		return err
	}
	j.waits = !daemon.State.Member
	create, err := j.creates(ctx, daemon.State)
	if err != nil {
		return err
	}
	if create {
		maker := &cluster.ClusterMaker{Env: j.Env, Dir: cluster.DataDirs[0], Daemon: daemon.Client}
		err = maker.Make(ctx, j.cluster)
	} else {
		err = j.enter(ctx, daemon)
	}
	if err != nil {
		return err
	}
	j.waits = false
	if daemon.State, err = daemon.About(ctx); err != nil {
		return err
	}
	authority, err := os.ReadFile(daemon.State.Has.Files.CA)
	if err != nil {
		return err
	}
	pin, err := pki.Pin(authority)
	if err != nil {
		return err
	}
	return gce.PublishAuthority(ctx, j.self, pin)
}

// creates reports whether this instance is to create the cluster, or has to finish that. If
// another instance has the label of an authority, there is a cluster already: this one may
// have lost its disk.
func (j *instanceJoin) creates(ctx context.Context, about admin.About) (bool, error) {
	if !j.founds {
		return false, nil
	}
	if about.Awaits == nil {
		if about.Controls > 0 {
			return false, nil
		}
		return cluster.MarkIn(about.Has.Files).Of(about.Has.Files.CA)
	}
	_, others, err := j.authority(ctx)
	return err == nil && len(others) == 0, err
}

// enter has a daemon join the cluster with the instance's identity, unless it is a member.
func (j *instanceJoin) enter(ctx context.Context, daemon cluster.DaemonHere) error {
	return cluster.JoinWith(ctx, j.Env, daemon, nil, func() (cluster.Credential, error) {
		pin, err := j.find(ctx)
		if err != nil {
			return cluster.Credential{}, err
		}
		return cluster.Credential{Token: api.JoinToken{Pin: pin}, Identify: j.identify}, nil
	})
}

// identify returns this instance's identity, which is only of use with the request's key.
func (j *instanceJoin) identify(ctx context.Context, role string, request []byte) (string, error) {
	key, err := pki.RequestKey(request)
	if err != nil {
		return "", err
	}
	return gce.Identity(ctx, identity.Audience(j.cluster, role, key))
}

// find waits for control nodes that admit others, has the following requests go to them, and
// returns the cluster's authority.
func (j *instanceJoin) find(ctx context.Context) (pin [32]byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, foundWithin)
	defer cancel()
	tick := time.NewTicker(findAgain)
	defer tick.Stop()
	told := ""
	for {
		pin, urls, err := j.authority(ctx)
		if err == nil && len(urls) > 0 {
			j.Env.Target.Endpoint = strings.Join(urls, ",")
			return pin, nil
		}
		text := "waiting for a control node of the cluster " + j.cluster + " that admits others"
		if err != nil {
			text = err.Error()
		}
		if text != told && ctx.Err() == nil {
			told = text
			j.Progress(text)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return pin, fmt.Errorf("no control node of the cluster %s was found within %s: %s", j.cluster, foundWithin, told)
		}
	}
}

// authority returns the authority that the labels of the control instances name, and the URLs
// of the control nodes that belong to it. They are internal addresses: behind a passthrough
// load balancer a machine would answer its own requests to the public one.
func (j *instanceJoin) authority(ctx context.Context) (pin [32]byte, urls []string, err error) {
	controls, err := gce.Controls(ctx, j.cluster)
	if err != nil {
		return pin, nil, err
	}
	for _, c := range controls {
		switch {
		case c.Authority == nil, c.Name == j.self.Name && j.waits:
			continue
		case len(urls) > 0 && *c.Authority != pin:
			return pin, nil, fmt.Errorf("the control instances of %s have different values of the label %s, so there are two clusters: delete the instances of one of them", j.cluster, gce.LabelAuthority)
		}
		pin = *c.Authority
		urls = append(urls, "https://"+net.JoinHostPort(c.Address, controlPort))
	}
	return pin, urls, nil
}
