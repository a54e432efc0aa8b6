// Package startup is what a Compute Engine instance runs at each boot: it writes the settings of
// the daemons and has them join the cluster. The instance proves who it is with the identity that
// the metadata server signs, so it needs no join token.
package startup

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"

	"ecs/internal/daemon/admin"
	"ecs/internal/gce"
	"ecs/internal/gce/identity"
	"ecs/internal/pki"
	"ecs/internal/wait"
	"ecs/ops/enroll"
	"ecs/ops/gce/datadisk"
	"ecs/ops/usage"
	"ecs/proto/api"
)

// findTimeout is how long an instance waits for a control node that can admit it. After that
// the start-up script runs the command again.
const findTimeout = 5 * time.Minute

// instance is this machine, as its metadata describes it.
type instance struct {
	etc       string // the directory of the settings
	installed string // the file that the start-up script writes at the first boot
	say       func(string)

	self     gce.Self
	cluster  string
	role     string
	bucket   string // holds the settings and files of control nodes; empty for agents
	results  string // the bucket that is the object store; empty for agents, and if there is none
	firstKey string // KEY:HASH
	runtime  string // the agent's setting; empty: its default
	reads    string // the agent's repositories of Artifact Registry, separated by commas
	allowed  string // the agent's egress_allow, separated by commas
	denied   string // networks that tasks must not reach besides the private ones, separated by commas
	images   string // the agent's local_images, separated by commas
	diskGB   string // the size of the disk; empty: the default
	pool     string // empty for control instances
	labels   string // of the pool, separated by commas
	team     string // for which the pool is reserved
	disks    []datadisk.Disk
	host     datadisk.Host
	founder  bool // this instance creates the cluster if no other one has
	joining  bool // this instance's control node is not a member yet, so it cannot admit nodes
}

// Join configures the daemons of this instance and has them join the cluster that the metadata
// names. The first control instance creates the cluster. Join can be repeated at any time.
func Join(ctx context.Context, say func(string)) error {
	in := &instance{etc: enroll.ConfigDir, installed: "/var/lib/ecs/installed-packages", host: datadisk.Here(),
		say: say}
	if err := in.read(ctx); err != nil {
		return err
	}
	if in.role == api.NodeControl {
		if err := in.control(ctx); err != nil {
			return err
		}
	}
	in.mountDisks(ctx)
	changed, err := in.writeAgent()
	if err != nil {
		return err
	}
	agent, err := in.daemon(ctx, api.NodeAgent, changed)
	if err != nil {
		return err
	}
	if err := in.enter(ctx, agent); err != nil || in.role != api.NodeControl {
		return err
	}
	return systemctl(ctx, "enable", "--now", "ecs-scaler.service")
}

// mountDisks mounts the disks of the data sets. The machine joins without those that fail, because it can run other
// tasks.
func (in *instance) mountDisks(ctx context.Context) {
	for _, disk := range in.disks {
		if err := in.host.Mount(ctx, disk); err != nil {
			in.say(fmt.Sprintf("the data set %s is not usable: %v", disk.Name, err))
		}
	}
}

func systemctl(ctx context.Context, args ...string) error {
	if out, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

// read gets the instance's cluster and role from its metadata.
func (in *instance) read(ctx context.Context) (err error) {
	if in.self, err = gce.ReadSelf(ctx); errors.Is(err, gce.ErrNoInstance) {
		return usage.Errorf("%w: use `ecsctl cluster init` or `ecsctl join` here", err)
	} else if err != nil {
		return err
	}
	var founds, disks string
	for name, value := range map[string]*string{gce.LabelCluster: &in.cluster, gce.LabelRole: &in.role, "ecs-control-bucket": &in.bucket, "ecs-first-key": &in.firstKey,
		"ecs-results-bucket": &in.results, "ecs-runtime": &in.runtime, "ecs-egress-allow": &in.allowed, "ecs-egress-deny": &in.denied,
		gce.AttributeRepositories: &in.reads, gce.AttributeDiskGB: &in.diskGB, "ecs-found": &founds,
		gce.AttributePool: &in.pool, gce.AttributeLabels: &in.labels, gce.AttributeTeam: &in.team,
		datadisk.Attribute: &disks, "ecs-local-images": &in.images} {
		if *value, err = gce.Attribute(ctx, name); err != nil {
			return err
		}
	}
	if in.disks, err = datadisk.Parse(disks); err != nil {
		return err
	}
	in.founder = founds == "true"
	if !gce.ValidCluster(in.cluster) || in.role != api.NodeControl && in.role != api.NodeAgent {
		return usage.Errorf("the metadata of the instance %s has no cluster and role (ecs-cluster %q, ecs-role %q): this command is for instances that `ecsctl dep create` made. "+
			"On others use `ecsctl join`", in.self.Name, in.cluster, in.role)
	}
	if os.Geteuid() != 0 {
		return usage.Errorf("run this command as root: sudo ecsctl dep join")
	}
	return nil
}

// daemon connects to a daemon of this machine. It restarts the daemon if its settings have changed.
func (in *instance) daemon(ctx context.Context, role string, changed bool) (enroll.Daemon, error) {
	unit, dir := "ecs-control", enroll.ControlDir
	if role == api.NodeAgent {
		unit, dir = "ecs-agent", enroll.AgentDir
	}
	if changed {
		in.say("the settings of the " + enroll.Noun(role) + " have changed: restarting it")
		if err := systemctl(ctx, "restart", unit); err != nil {
			return enroll.Daemon{}, err
		}
	}
	d, err := enroll.Connect(ctx, dir)
	if err != nil {
		return enroll.Daemon{}, fmt.Errorf("the %s does not respond; `journalctl -u %s` has the reason: %w", enroll.Noun(role), unit, err)
	}
	return d, nil
}

// control has the control node become a member, and then publishes the hash of
// the cluster's authority in a label, where other instances look for it.
func (in *instance) control(ctx context.Context) error {
	changed, err := in.writeControl(ctx)
	if err != nil {
		return err
	}
	daemon, err := in.daemon(ctx, api.NodeControl, changed)
	if err != nil {
		return err
	}
	in.joining = !daemon.About.Member
	if err := in.becomeMember(ctx, daemon); err != nil {
		return err
	}
	in.joining = false
	if daemon.About, err = daemon.Admin.About(ctx); err != nil {
		return err
	}
	authority, err := os.ReadFile(daemon.About.Has.Files.CA)
	if err != nil {
		return err
	}
	pin, err := pki.Pin(authority)
	if err != nil {
		return err
	}
	return gce.PublishAuthority(ctx, in.self, pin)
}

// becomeMember has the control node restore the cluster, create it or join it.
func (in *instance) becomeMember(ctx context.Context, daemon enroll.Daemon) error {
	if restored, err := in.restore(ctx, daemon); err != nil || restored {
		return err
	}
	create, err := in.creates(ctx, daemon.About)
	if err != nil {
		return err
	}
	if create {
		return enroll.Founder{Dir: enroll.ControlDir, Say: in.say}.Create(ctx, in.cluster)
	}
	return in.enter(ctx, daemon)
}

// formed reports whether any control instance, including this one, has published an authority.
func (in *instance) formed(ctx context.Context) (bool, error) {
	member := *in
	member.joining = false
	_, urls, err := member.authority(ctx)
	return len(urls) > 0, err
}

// creates reports whether this instance has to create the cluster, or to finish creating it. A
// founder without a certificate may only have lost its disk, so it creates no cluster if any
// instance has published an authority.
func (in *instance) creates(ctx context.Context, about admin.About) (bool, error) {
	if !in.founder {
		return false, nil
	}
	if about.Awaits == nil {
		if about.Controls > 0 {
			return false, nil
		}
		return enroll.Unfinished(about.Has.Files)
	}
	formed, err := in.formed(ctx)
	return err == nil && !formed, err
}

// enter has a daemon join the cluster with the instance's identity, unless it is a member.
func (in *instance) enter(ctx context.Context, daemon enroll.Daemon) error {
	return daemon.Join(ctx, func() (enroll.Access, error) { return in.find(ctx) }, nil, in.say)
}

// identify returns this instance's identity, which is valid only with the request's key.
func (in *instance) identify(ctx context.Context, role string, request []byte) (string, error) {
	key, err := pki.RequestKey(request)
	if err != nil {
		return "", err
	}
	return gce.Identity(ctx, identity.Audience(in.cluster, role, key))
}

// find waits until the cluster has a control node that can admit this instance.
func (in *instance) find(ctx context.Context) (enroll.Access, error) {
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	told := ""
	for {
		pin, urls, err := in.authority(ctx)
		if err == nil && len(urls) > 0 {
			return enroll.Access{Endpoints: urls, Token: api.JoinToken{Pin: pin}, Identify: in.identify}, nil
		}
		text := "waiting for a control node of the cluster " + in.cluster + " that admits others"
		if err != nil {
			text = err.Error()
		}
		if text != told && ctx.Err() == nil {
			told = text
			in.say(text)
		}
		if wait.Sleep(ctx, 2*time.Second) != nil {
			return enroll.Access{}, fmt.Errorf("no control node of the cluster %s was found within %s: %s", in.cluster, findTimeout, told)
		}
	}
}

// authority returns the authority that the labels of the control instances name, and the URLs
// of the control nodes that belong to it. The URLs have internal addresses, because a machine
// behind a passthrough load balancer would itself answer its requests to the public address.
func (in *instance) authority(ctx context.Context) (pin [32]byte, urls []string, err error) {
	controls, err := gce.Controls(ctx, in.cluster)
	unreachable, partial := errors.AsType[gce.Unreachable](err)
	if err != nil && !partial {
		return pin, nil, err
	}
	for _, c := range controls {
		switch {
		case c.Authority == nil, c.Name == in.self.Name && in.joining:
			continue
		case len(urls) > 0 && *c.Authority != pin:
			return pin, nil, fmt.Errorf("the control instances of %s have different values of the label %s, so there are two clusters: delete the instances of one of them", in.cluster, gce.LabelAuthority)
		}
		pin = *c.Authority
		urls = append(urls, "https://"+net.JoinHostPort(c.Address, controlPort))
	}
	if len(urls) == 0 { // one control node is enough to join, but only a complete list shows that there is none
		return pin, nil, unreachable.Near(in.self.Zone)
	}
	return pin, urls, nil
}
