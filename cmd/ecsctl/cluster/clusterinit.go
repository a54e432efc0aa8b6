package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/internal/daemon/admin"
	"ecs/proto/api"
)

const defaultCluster = "ecs"

func clusterInit(e *cli.Env) *cobra.Command {
	var dataDir string
	c := &cobra.Command{Use: "init [NAME]", Short: "Create a cluster on this machine and print the join commands for other machines",
		Long: "Create a cluster with the control node on this machine as its first member. Run this command\n" +
			"as root while ecs-control is running and has no certificate yet. NAME is the cluster's name,\n" +
			"by default " + defaultCluster + ". If this machine also has an agent, the agent joins the cluster.\n\n" +
			"The command prints the settings for clients and the commands with which other machines join.\n" +
			"Run it again after a failure, and it continues. On a control node that already has a cluster\n" +
			"it changes nothing and prints new join commands.\n\n" +
			"Use --endpoint if other machines reach the HTTP API at another URL than the control node's\n" +
			"own, such as that of a load balancer.",
		Example: "  ecsctl cluster init production"}
	c.Flags().StringVar(&dataDir, "data-dir", "", "data `DIRECTORY` of the control node (default "+DataDirs[0]+"); if it is set, no agent joins")
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) > 1 {
			return cli.Usagef("give only one name for the cluster")
		}
		i := &ClusterMaker{Env: e, Dir: dataDir}
		if dataDir == "" {
			i.Dir, i.agentDir = DataDirs[0], DataDirs[1]
		}
		i.Daemon = admin.NewClient(i.Dir)
		return i.run(c.Context(), strings.Join(args, ""))
	}
	return c
}

// ClusterMaker is one run of `ecsctl cluster init`.
type ClusterMaker struct {
	*cli.Env
	Dir, agentDir string // data directories; agentDir is "" if no agent is to join
	Daemon        *admin.Client
	endpoint      string // URL of the HTTP API for other machines
}

func (i *ClusterMaker) run(ctx context.Context, name string) error {
	if err := i.Make(ctx, name); err != nil {
		return err
	}
	return i.tell(ctx)
}

// Make creates the cluster, or goes on with it, and has this machine's agent join.
func (i *ClusterMaker) Make(ctx context.Context, name string) error {
	about, err := i.about(ctx)
	if err != nil {
		return err
	}
	if i.endpoint, err = i.reachable(about); err != nil {
		return err
	}
	if err := i.certified(ctx, about, name); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, leadsWithin)
	defer cancel()
	if err := i.Daemon.FoundCluster(ctx, i.Progress); err != nil {
		return fmt.Errorf("create the cluster: %w%s", err, repeat)
	}
	// The gossip address is known only now.
	if about, err = i.Daemon.About(ctx); err != nil {
		return err
	}
	if err := MarkIn(about.Has.Files).remove(); err != nil {
		return err
	}
	return i.joinAgent(ctx, about)
}

// leadsWithin is the time limit for the first election and for this machine's agent to join.
const leadsWithin = 2 * time.Minute

// certified returns once the control node has the certificate of its cluster. It creates
// the files of a new cluster unless the node already has them.
func (i *ClusterMaker) certified(ctx context.Context, about admin.About, name string) error {
	if about.Awaits != nil {
		return i.begin(ctx, cmp.Or(name, defaultCluster), about)
	}
	if name != "" && name != about.Cluster {
		return cli.Usagef("the control node on this machine already belongs to the cluster %s; run this command without a name to get its join commands", about.Cluster)
	}
	if about.Controls > 0 {
		i.Progress("this machine's control node already belongs to the cluster " + about.Cluster + "; nothing is changed")
		return nil
	}
	ours, err := MarkIn(about.Has.Files).Of(about.Has.Files.CA)
	if err == nil && !ours {
		err = cli.Usagef("the control node on this machine has a certificate for the cluster %s but has not joined it yet: repeat the join command, or use `ecsctl join ADDR`. "+
			"To create a new cluster instead, stop ecs-control, move %s and the other files of that cluster away, and start ecs-control", about.Cluster, about.Has.Files.Cert)
	}
	return err
}

// begin creates the files of a new cluster for a control node that waits for them, and has
// it start.
func (i *ClusterMaker) begin(ctx context.Context, name string, about admin.About) error {
	if about.Awaits.Files.CAKey == "" {
		return cli.Usagef("the control node's settings have no file for the key of the cluster's authority: " +
			"set ca_key to /etc/ecs/ca.key in /etc/ecs/control.yaml, restart ecs-control, and run this command again")
	}
	if err := mayWrite(i.Daemon, about.Awaits); err != nil {
		return err
	}
	if err := writeCluster(name, about.Awaits); err != nil {
		return fmt.Errorf("create the files of a new cluster: %w", err)
	}
	i.Progress(fmt.Sprintf("created the authority, keys and first certificate of the cluster %s in %s", name, filepath.Dir(about.Awaits.Files.Cert)))
	if err := i.Daemon.Start(ctx); err != nil {
		return fmt.Errorf("start the control node with its certificate: %w%s", err, repeat)
	}
	return untilUp(ctx, i.Env, DaemonHere{i.Daemon, about})
}

// reachable returns the URL of the HTTP API for other machines, or an error if they can't
// use it to join.
func (i *ClusterMaker) reachable(about admin.About) (string, error) {
	if i.Env.Target.Endpoint != "" {
		return i.Env.Target.Endpoint, sealed(i.Target.Endpoints())
	}
	u, err := url.Parse(about.API)
	if err != nil {
		return "", err
	}
	switch ip := net.ParseIP(u.Hostname()); {
	case u.Hostname() == "localhost" || ip != nil && ip.IsLoopback():
		return "", cli.Usagef("the control node's HTTP API listens on a loopback address, so no other machine could join: " +
			"set http_addr to :8448 in /etc/ecs/control.yaml, restart ecs-control, and run this command again. " +
			"If other machines reach it through a proxy or a load balancer, use --endpoint https://ADDRESS")
	case u.Scheme != "https":
		return "", cli.Usagef("the control node's HTTP API has no TLS, and a join token must not be sent over a network without encryption: " +
			"remove insecure_listen from its settings, restart ecs-control, and run this command again")
	}
	return about.API, nil
}

// about asks the control node for its state. The error says what to do if there is none.
func (i *ClusterMaker) about(ctx context.Context) (admin.About, error) {
	about, err := AboutDaemon(ctx, i.Daemon, i.Dir)
	switch {
	case err == nil && about.Role != api.NodeControl:
		return about, cli.Usagef("the daemon with the data directory %s is an %s, and a cluster begins with a control node", i.Dir, about.Role)
	case err == nil && about.API == "":
		return about, cli.Usagef("the control node runs an older version than this ecsctl: restart it (systemctl restart ecs-control), then run this command again")
	case err == nil:
		return about, nil
	case errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0:
		return about, cli.Usagef("run this command as root: sudo ecsctl cluster init")
	case !notRunning(err):
		return about, err
	}
	if _, missing := exec.LookPath("ecs-control"); missing != nil {
		return about, cli.Usagef("ecs-control is not installed on this machine: install its package, then run this command again")
	}
	return about, cli.Usagef("no control node with the data directory %s is running on this machine: start it (systemctl start ecs-control), then run this command again. "+
		"If it stops again, `journalctl -u ecs-control` has the reason", i.Dir)
}
