package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/local"
	"ecs/internal/daemon/admin"
	"ecs/internal/pki/clusterfiles"
	"ecs/ops/backup"
	"ecs/ops/enroll"
	"ecs/proto/api"
)

func clusterInit(e *cli.Env) *cobra.Command {
	var dataDir string
	c := &cobra.Command{Use: "init [NAME]", Short: "Create a cluster on this machine and print the join commands for other machines",
		Long: "Create a cluster with the control node on this machine as its first member. Run this command\n" +
			"as root while ecs-control is running and has no certificate yet. NAME is the cluster's name,\n" +
			"by default " + enroll.DefaultName + ". If this machine also has an agent, the agent joins the cluster.\n\n" +
			"The command prints the settings for clients and the commands with which other machines join.\n" +
			"Run it again after a failure, and it continues. On a control node that already has a cluster\n" +
			"it changes nothing and prints new join commands.\n\n" +
			"A new cluster backs itself up every hour, once it has an object store. The command writes the\n" +
			"private key for the backups to a file, which you move to a safe place.\n\n" +
			"Use --endpoint if other machines reach the HTTP API at another URL than the control node's\n" +
			"own, such as that of a load balancer.",
		Example: "  ecsctl cluster init production --object-store s3://my-bucket"}
	c.Flags().StringVar(&dataDir, "data-dir", "", "data `DIRECTORY` of the control node (default "+enroll.ControlDir+"); if it is set, no agent joins")
	var backups firstBackups
	backups.define(c)
	return local.Command(c, "", func(ctx context.Context, args []string) error {
		if len(args) > 1 {
			return cli.Usagef("give only one name for the cluster")
		}
		if err := backups.check(); err != nil {
			return err
		}
		founder := newFounder(e, dataDir)
		founder.SetUp = func(ctx context.Context, control enroll.Daemon) error {
			return backup.SetUp(ctx, founder, backups.keyPath(control), backups.store)
		}
		if err := founder.Create(ctx, strings.Join(args, "")); err != nil {
			return err
		}
		if err := invite(ctx, e, founder); err != nil {
			return err
		}
		return backups.report(ctx, e, founder.Dir)
	})
}

// newFounder returns the Founder for a data directory. If that is empty, it is for the daemons of the packages.
func newFounder(e *cli.Env, dataDir string) enroll.Founder {
	access := local.Access(e)
	founder := enroll.Founder{Dir: dataDir, Roots: access.Roots, Say: e.Progress}
	if dataDir == "" {
		founder.Dir, founder.AgentDir = enroll.ControlDir, enroll.AgentDir
	}
	if e.Target.Endpoint != "" { // Only the flag counts here, not ECS_ENDPOINT.
		founder.Endpoints = access.Endpoints
	}
	return founder
}

// invite creates join tokens, and prints them.
func invite(ctx context.Context, e *cli.Env, founder enroll.Founder) error {
	invitation, err := founder.Invite(ctx)
	if err == nil {
		printInvitation(e.Stdout, invitation, cmp.Or(e.Target.Endpoint, invitation.About.API), founder.Dir)
	}
	return err
}

// printInvitation prints the settings for clients and the join commands for other machines.
func printInvitation(w io.Writer, i enroll.Invitation, endpoint, dataDir string) {
	join := func(role, token string) string {
		return fmt.Sprintf("    ECS_JOIN_TOKEN=%s ecsctl join --endpoint %s --role %s\n", token, quoted(endpoint), role)
	}
	advice := ""
	if missing := 3 - i.About.Controls; missing > 0 {
		advice = fmt.Sprintf(" (add %d more, and the cluster survives the loss of one)", missing)
	}
	fmt.Fprintf(w, "\nThe cluster %s is ready. To use it from this machine:\n\n%s", cli.Cell(i.About.Cluster), exports(i.About, endpoint, dataDir))
	fmt.Fprintf(w, "\nTo add a machine, install the packages there and run one or both of these commands as root.\n"+
		"They are valid until %s; `ecsctl cluster init` prints new ones. Keep the first one\n"+
		"secret, because control nodes get all keys of the cluster.\n", time.Now().Add(enroll.InvitationTTL).Format("2006-01-02 15:04"))
	fmt.Fprintf(w, "\nA control node%s:\n\n%s\nAn agent, which runs tasks:\n\n%s", advice, join(api.NodeControl, i.ControlToken), join(api.NodeAgent, i.AgentToken))
}

// exports returns the shell commands that set the variables of ecsctl and other clients.
func exports(about admin.About, endpoint, dataDir string) string {
	urls := []string{endpoint}
	if endpoint == about.API && about.Controls > 1 { // After a restore, gossip may still show the lost control nodes.
		urls = append(urls, about.Others...)
	}
	text := "    export ECS_ENDPOINT=" + quoted(strings.Join(urls, ","))
	if about.OwnCertificate {
		text += " ECS_CA_CERT=" + about.Has.Files.CA
	}
	file := filepath.Join(dataDir, clusterfiles.FirstKey)
	kept, err := admin.ReadFile(file)
	key, secret, _ := strings.Cut(strings.TrimSpace(string(kept)), ":")
	// Root pastes the lines into a shell, and the daemon's user can write anything into the file.
	if err != nil || !isHex(key) || !isHex(secret) {
		return text + "\n    export ECS_KEY=... ECS_SECRET=...    # your API key\n"
	}
	return fmt.Sprintf("%s\n    export ECS_KEY=%s ECS_SECRET=%s\n\nThis key has the role admin. "+
		"It is also in %s:\nstore it in a safe place and remove that file.\n", text, key, secret, file)
}

func isHex(text string) bool { return text != "" && strings.Trim(text, "0123456789abcdef") == "" }

// quoted adds quotes if a shell could take the brackets of an IPv6 address for a pattern.
func quoted(urls string) string {
	if strings.Contains(urls, "[") {
		return "'" + urls + "'"
	}
	return urls
}
