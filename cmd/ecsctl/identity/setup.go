package identity

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

func setup(e *cli.Env) *cobra.Command {
	c := cli.Group("setup", "Print the commands that grant a team a bucket in Google Cloud or AWS",
		setupGoogle(e), setupAWS(e))
	c.RunE = func(*cobra.Command, []string) error {
		return cli.Usagef("name a cloud, a team and a bucket, as in:\n%s\n%s", googleExample, awsExample)
	}
	return c
}

// grant is what the user wants to allow.
type grant struct {
	team, bucket string
	write        bool
}

func (g *grant) declare(c *cobra.Command) {
	c.Flags().StringVar(&g.team, "team", "", "`NAME` of the team whose tasks get access")
	c.Flags().StringVar(&g.bucket, "bucket", "", "`NAME` of a bucket that exists")
	c.Flags().BoolVar(&g.write, "write", false, "also let the tasks write and delete objects")
}

// check validates the flags with one cloud's rule for buckets, and removes that cloud's scheme from the bucket.
func (g *grant) check(scheme string, validBucket *regexp.Regexp, rule string) error {
	if g.team == "" || g.bucket == "" {
		return cli.Usagef("--team and --bucket are required")
	}
	g.bucket = strings.TrimSuffix(strings.TrimPrefix(g.bucket, scheme), "/")
	if !validBucket.MatchString(g.bucket) || strings.Contains(g.bucket, "..") {
		return cli.Usagef("--bucket %q: want the name of a whole bucket, with %s", g.bucket, rule)
	}
	return checkTeam(g.team)
}

func (g *grant) title() string {
	if g.write {
		return fmt.Sprintf("Letting the team %s read and write the bucket %s", g.team, g.bucket)
	}
	return fmt.Sprintf("Letting the team %s read the bucket %s", g.team, g.bucket)
}

// plan is the output of ecsctl identity setup.
type plan struct {
	Script string   `json:"script"`
	Notes  []string `json:"notes"` // what the script cannot do or check
}

// printsPlan completes a command that makes a plan for a team. Only the script goes to stdout, so that it can be run.
func printsPlan(e *cli.Env, c *cobra.Command, g *grant, planFor planner) *cobra.Command {
	ask := func(ctx context.Context, client *api.Client, _ []string) (*plan, error) {
		id, err := fetch(ctx, client, g.team)
		if err != nil {
			return nil, err
		}
		return planFor(ctx, client, id)
	}
	return cli.Show(e, c, ask, func(p *plan) error {
		_, err := io.WriteString(e.Stdout, p.Script)
		for _, note := range p.Notes {
			e.Say("%s", cli.Printable(note))
		}
		return err
	})
}

type planner func(context.Context, *api.Client, *api.Identity) (*plan, error)

// cloudName returns the name of what the cluster needs in a cloud. It has the random end of the cluster's id, so that
// two clusters can share a project or an account. The whole id would leave too little of a role's name for the team.
func cloudName(id *api.Identity) string {
	cluster, _, _ := strings.Cut(strings.TrimPrefix(id.Subject, "spiffe://"), "/")
	return "ecs-" + strings.ToLower(cluster[max(0, len(cluster)-8):])
}
