package identity

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/lazy"
	"ecs/proto/api"
)

const googleExample = "  ecsctl identity setup google --team crawlers --bucket pages --project my-project"

// googleIAM begins the full names of pools and providers.
const googleIAM = "//iam.googleapis.com/"

var (
	// A name with dots may have 222 characters.
	googleBucket = lazy.Regexp(`^[a-z0-9]([a-z0-9_-]{1,61}|[a-z0-9_-]{0,62}\.[a-z0-9_.-]{0,157})[a-z0-9]$`)
	// The IDs of some old projects begin with a domain, as in example.com:my-project.
	googleProject = lazy.Regexp(`^([a-z0-9.-]+:)?[a-z][a-z0-9-]{4,28}[a-z0-9]$`)
)

func setupGoogle(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "google",
		Short: "Print the commands that grant a team a bucket in Google Cloud",
		Long: `Print a shell script that grants a team a bucket in Google Cloud. The command changes nothing,
and requires the role admin. Read the script, and then paste it into a shell or pipe it to sh.

For the first team, the script also creates a workload identity pool, and uploads the cluster's
public keys, so Google need not reach the cluster. Later teams use the same pool, and their
script brings its issuer and keys up to date.`,
		Args:    cli.NoArgs,
		Example: googleExample + "\n  ecsctl identity setup google --team reports --bucket results --write | sh",
	}
	var g grant
	g.declare(c)
	project := c.Flags().String("project", "", "`ID` of the project for the pool; only the first team needs it")
	c.PreRunE = func(*cobra.Command, []string) error {
		if *project != "" && !googleProject().MatchString(*project) {
			return cli.Usagef("--project %q: want a project's id such as my-project, not its name or number", *project)
		}
		return g.check("gs://", googleBucket(), "3 to 63 lower-case letters, digits and . _ -")
	}
	return printsPlan(e, c, &g, func(_ context.Context, _ *api.Client, id *api.Identity) (*plan, error) {
		return planGoogle(id, g, *project, ecsctlFor(c))
	})
}

func planGoogle(id *api.Identity, g grant, project, ecsctl string) (*plan, error) {
	if !strings.HasPrefix(id.Issuer, "https://") {
		return nil, fmt.Errorf("the issuer %s must begin with https:// for Google: "+
			"change it, or run `ecsctl cluster unset identity_issuer`", id.Issuer)
	}
	var s script
	var notes []string
	switch {
	case id.GoogleProvider != "":
		pool, _, _ := strings.Cut(id.GoogleProvider, "/providers/")
		writeKeys(&s, id)
		s.step("Updating the issuer and the public keys of the cluster")
		s.addQuoted(updateProvider(id) + ` \`)
		s.add(`  --issuer-uri=%s --jwk-json-path="$keys"`, id.Issuer)
		s.add("pool=%s", pool)
		if project != "" {
			notes = append(notes, "--project is not used, because the setting identity_google_provider names a pool")
		}
	case project == "":
		return nil, cli.Usagef("--project is required, because the cluster has no workload identity pool yet")
	default:
		createPool(&s, id, project, ecsctl)
	}

	role := "roles/storage.objectViewer"
	if g.write {
		role = "roles/storage.objectUser"
	}
	s.step(g.title())
	s.add(`gcloud storage buckets add-iam-policy-binding %s --role=%s --condition=None \`, "gs://"+g.bucket, role)
	s.add(`  --member="principal:$pool/subject/"%s`, id.Subject)

	notes = append(notes,
		"the bucket needs uniform bucket-level access, and Google may take some minutes to apply the grant",
		"after the script has run, the team's tasks get access with `ecsctl run --identity google`")
	return &plan{Script: s.String(), Notes: notes}, nil
}

// createPool adds the commands that make Google trust the cluster, and that set the variable pool. They can be repeated
// after a failure.
func createPool(s *script, id *api.Identity, project, ecsctl string) {
	const pools = "gcloud iam workload-identity-pools "
	name := cloudName(id)
	pool := command("%s --project=%s --location=global", name, project)
	provider := "cluster --workload-identity-pool=" + pool

	writeKeys(s, id)
	s.step("Making Google trust the public keys of the cluster")
	s.add(`gcloud services enable --project=%s iam.googleapis.com sts.googleapis.com \`, project)
	s.add("  iamcredentials.googleapis.com cloudresourcemanager.googleapis.com")
	s.addQuoted(pools + "describe " + pool + " >/dev/null 2>&1 ||")
	s.addQuoted("  " + pools + "create " + pool)
	s.add("action=create-oidc")
	s.addQuoted(pools + "providers describe " + provider + " >/dev/null 2>&1 &&")
	s.add("  action=update-oidc")
	s.addQuoted(pools + `providers "$action" ` + provider + ` \`)
	s.add(`  --issuer-uri=%s --jwk-json-path="$keys" --attribute-mapping=google.subject=assertion.sub`, id.Issuer)

	s.step("Telling the cluster about the pool")
	s.add("number=$(gcloud projects describe %s --format='value(projectNumber)')", project)
	s.add("pool="+googleIAM+"projects/$number/locations/global/workloadIdentityPools/%s", name)
	s.addQuoted(ecsctl + ` cluster set "identity_google_provider=$pool/providers/cluster"`)
}

// writeKeys adds the commands that put the public keys into a temporary file, whose name is in the variable keys.
func writeKeys(s *script, id *api.Identity) {
	s.add("keys=$(mktemp)")
	s.add(`trap 'rm -f "$keys"' EXIT`)
	s.add(`echo %s >"$keys"`, jsonText(id.JWKS()))
}

// updateProvider returns the beginning of the command that changes the provider in the cluster's setting.
func updateProvider(id *api.Identity) string {
	name := strings.TrimPrefix(id.GoogleProvider, googleIAM)
	return command("gcloud iam workload-identity-pools providers update-oidc %s", name)
}
