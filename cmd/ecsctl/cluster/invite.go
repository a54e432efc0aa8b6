package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"ecs/cmd/ecsctl/cli"
	"ecs/internal/daemon/admin"
	"ecs/internal/pki/clusterfiles"
	"ecs/proto/api"
)

const (
	// inviteFor is how long the printed join commands are valid.
	inviteFor = 24 * time.Hour
	// invitedControls and invitedAgents are the numbers of nodes that can join with one
	// command. At most 5 control nodes vote, and each gets the authority's key.
	invitedControls, invitedAgents = 4, 1000
)

// joinAgent has the agent on this machine join the cluster, if there is one.
func (i *ClusterMaker) joinAgent(ctx context.Context, about admin.About) error {
	if i.agentDir == "" {
		return nil
	}
	agent := DaemonHere{Client: admin.NewClient(i.agentDir)}
	var err error
	if agent.State, err = AboutDaemon(ctx, agent.Client, i.agentDir); err != nil {
		if _, missing := exec.LookPath("ecs-agent"); missing == nil {
			i.Progress("the agent on this machine is not running: start it (systemctl start ecs-agent), and run this command again to have it join")
		}
		return nil
	}
	token := ""
	switch {
	case agent.State.Awaits != nil:
		if token, err = i.Daemon.Invite(ctx, api.TokenRequest{Role: api.NodeAgent, TTL: api.Duration(leadsWithin), Uses: 1}); err != nil {
			return fmt.Errorf("create a join token for this machine's agent: %w", err)
		}
	case agent.State.Cluster != about.Cluster:
		i.Progress("the agent on this machine belongs to another cluster (" + agent.State.Cluster + ") and does not join")
		return nil
	case agent.State.Member:
		return nil
	}
	i.Progress("joining this machine's agent")
	i.Env.Target.Endpoint = about.API
	return join(ctx, i.Env, agent, token, []string{about.Gossip})
}

// tell prints the settings for clients and the join commands for other machines.
func (i *ClusterMaker) tell(ctx context.Context) error {
	about, err := i.Daemon.About(ctx)
	if err != nil {
		return err
	}
	join := func(role string, uses int) string {
		token, failed := i.Daemon.Invite(ctx, api.TokenRequest{Role: role, TTL: api.Duration(inviteFor), Uses: uses})
		if failed != nil && err == nil {
			err = fmt.Errorf("create a join token: %w", failed)
		}
		return fmt.Sprintf("    ECS_JOIN_TOKEN=%s ecsctl join --endpoint %s --role %s\n", token, quoted(i.endpoint), role)
	}
	control, agent := join(api.NodeControl, invitedControls), join(api.NodeAgent, invitedAgents)
	if err != nil {
		return err
	}
	fmt.Fprintf(i.Stdout, "\nThe cluster %s is ready. To use it from this machine:\n\n%s", cli.Cell(about.Cluster), i.exports(about))
	fmt.Fprintf(i.Stdout, "\nTo add a machine, install the packages there and run one or both of these commands as root.\n"+
		"They are valid until %s; `ecsctl cluster init` prints new ones. Keep the first one\n"+
		"secret, because control nodes get all keys of the cluster.\n", time.Now().Add(inviteFor).Format("2006-01-02 15:04"))
	fmt.Fprintf(i.Stdout, "\nA control node%s:\n\n%s\nAn agent, which runs tasks:\n\n%s", wanted(about.Controls), control, agent)
	return nil
}

// wanted says how many control nodes are missing for the cluster to survive the loss of one.
func wanted(controls int) string {
	const safe = 3
	if controls >= safe {
		return ""
	}
	return fmt.Sprintf(" (add %d more, and the cluster survives the loss of one)", safe-controls)
}

// exports returns the shell commands that set the variables of ecsctl and other clients.
func (i *ClusterMaker) exports(about admin.About) string {
	urls := []string{i.endpoint}
	if i.endpoint == about.API {
		urls = append(urls, about.Others...)
	}
	text := "    export ECS_ENDPOINT=" + quoted(strings.Join(urls, ","))
	if about.OwnCertificate {
		text += " ECS_CA_CERT=" + about.Has.Files.CA
	}
	file := filepath.Join(i.Dir, clusterfiles.FirstKey)
	kept, err := os.ReadFile(file)
	key, secret, ok := strings.Cut(strings.TrimSpace(string(kept)), ":")
	if err != nil || !ok {
		return text + "\n    export ECS_KEY=... ECS_SECRET=...    # your API key\n"
	}
	return fmt.Sprintf("%s\n    export ECS_KEY=%s ECS_SECRET=%s\n\nThis key has the role admin. It is also in %s:\nstore it in a safe place and remove that file.\n", text, cli.Cell(key), cli.Cell(secret), file)
}

// quoted adds quotes if a shell could take the brackets of an IPv6 address for a pattern.
func quoted(urls string) string {
	if strings.Contains(urls, "[") {
		return "'" + urls + "'"
	}
	return urls
}
