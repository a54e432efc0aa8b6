package identity

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/lazy"
	"ecs/proto/api"
)

const awsExample = "  ecsctl identity setup aws --team crawlers --bucket pages --account 123456789012"

// maxRoleName is the length to which AWS limits the name of a role, without its path.
const maxRoleName = 64

var (
	awsBucket  = lazy.Regexp(`^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$`)
	awsAccount = lazy.Regexp(`^\d{12}$`)
	// awsRole captures the partition, the account, the path and the name.
	awsRole = lazy.Regexp(`^arn:(aws[a-z-]*):iam::(\d{12}):role(/|/\S+/)([\w+=,.@-]+)$`)
	// awsIssuer matches the issuers that AWS accepts, which have no port.
	awsIssuer = lazy.Regexp(`^https://[^:/]+(/.*)?$`)
	// s3Issuer captures the bucket and the path of an issuer that is a copy in S3.
	s3Issuer = lazy.Regexp(`^https://([a-z0-9-]+)\.s3(?:\.[a-z0-9-]+)?\.amazonaws\.com(/.*)?$`)
)

func setupAWS(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "aws",
		Short: "Print the commands that grant a team a bucket in AWS",
		Long: `Print a shell script that grants a team a bucket in AWS, through a role for that team. The command
changes nothing, and requires the role admin. Read the script, and then paste it into a shell or
pipe it to sh.

AWS fetches the public keys from the address in the setting identity_issuer. That is the public
address of the cluster. For a private cluster, it is a folder of a publicly readable bucket, such
as https://BUCKET.s3.REGION.amazonaws.com/ecs, into which the script copies the keys.`,
		Args:    cli.NoArgs,
		Example: awsExample + "\n  ecsctl identity setup aws --team reports --bucket results --write | sh",
	}
	var g grant
	g.declare(c)
	account := c.Flags().String("account", "", "`ID` of the account for the roles; only the first team needs it")
	c.PreRunE = func(*cobra.Command, []string) error {
		if *account != "" && !awsAccount().MatchString(*account) {
			return cli.Usagef("--account %q: want 12 digits", *account)
		}
		return g.check("s3://", awsBucket(), "3 to 63 lower-case letters, digits and . -")
	}
	return printsPlan(e, c, &g, func(ctx context.Context, client *api.Client, id *api.Identity) (*plan, error) {
		discovery, err := client.Discovery(ctx)
		if err != nil {
			return nil, fmt.Errorf("read the discovery document: %w", err)
		}
		return planAWS(id, discovery, g, *account, ecsctlFor(c))
	})
}

func planAWS(id *api.Identity, discovery *api.Discovery, g grant, account, ecsctl string) (*plan, error) {
	if id.DefaultIssuer || !awsIssuer().MatchString(id.Issuer) {
		return nil, unreachableIssuer(id)
	}
	r, err := roleFor(id, g.team, account)
	if err != nil {
		return nil, err
	}
	issuer := strings.TrimPrefix(id.Issuer, "https://")
	provider := fmt.Sprintf("arn:%s:iam::%s:oidc-provider/%s", r.partition, r.account, issuer)

	var s script
	s.add("export AWS_PAGER=")
	s.add("account=$(aws sts get-caller-identity --query Account --output text)")
	s.add(`[ "$account" = %s ] || { echo %s >&2; exit 1; }`, r.account, "Sign in to the account "+r.account+" first.")
	if folder, ok := s3Folder(id); ok {
		const upload = "echo %s |\n  aws s3 cp - %s --content-type application/json"
		s.step("Publishing the public keys of the cluster")
		s.add(upload, jsonText(discovery), folder+api.DiscoveryPath)
		s.add(upload, jsonText(id.JWKS()), folder+api.JWKSPath)
	}

	s.step("Making AWS trust the cluster")
	s.add("aws iam get-open-id-connect-provider --open-id-connect-provider-arn %s >/dev/null 2>&1 ||", provider)
	s.add("  aws iam create-open-id-connect-provider --url %s --client-id-list %s", id.Issuer, api.AWSAudience)

	// A role that exists may serve others, so its trust policy is not replaced.
	s.step(g.title())
	s.add("aws iam get-role --role-name %s >/dev/null 2>&1 ||", r.name)
	s.add("  aws iam create-role --role-name %s --path %s --assume-role-policy-document %s",
		r.name, r.path, trustPolicy(provider, issuer, id.Subject))
	s.add("aws iam put-role-policy --role-name %s --policy-name %s --policy-document %s",
		r.name, "ecs-bucket-"+g.bucket, bucketPolicy(r.partition, g))

	if id.AWSRole == "" {
		s.step("Telling the cluster about the roles")
		s.addQuoted(ecsctl + command(" cluster set %s", "identity_aws_role_prefix="+rolePrefix(id, account)))
	}
	return &plan{Script: s.String(), Notes: []string{
		"anybody must be able to read " + id.Issuer + api.DiscoveryPath + " and " + id.Issuer + api.JWKSPath,
		"if the role " + r.name + " exists already, it keeps its trust policy",
		"after the script has run, the team's tasks get access with `ecsctl run --identity aws`",
	}}, nil
}

func unreachableIssuer(id *api.Identity) error {
	text := "AWS cannot fetch the public keys from " + id.Issuer + ". It needs a public https:// address without a " +
		"port. Name the cluster's own address, or a publicly readable bucket for a copy of the keys:\n" +
		"  ecsctl cluster set identity_issuer=https://ecs.example.com\n" +
		"  ecsctl cluster set identity_issuer=https://BUCKET.s3.REGION.amazonaws.com/" + cloudName(id)
	if id.GoogleProvider != "" {
		text += "\nGoogle refuses the tokens of the new issuer until you also run:\n  " +
			updateProvider(id) + " --issuer-uri=ISSUER"
	}
	return errors.New(text)
}

// s3Folder returns the s3:// address behind the issuer, if that is a copy in S3.
func s3Folder(id *api.Identity) (string, bool) {
	found := s3Issuer().FindStringSubmatch(id.Issuer)
	if found == nil {
		return "", false
	}
	return "s3://" + found[1] + found[2], true
}

// role has the parts of a role's ARN.
type role struct {
	partition, account, path, name string
}

func rolePrefix(id *api.Identity, account string) string {
	return "arn:aws:iam::" + account + ":role/" + cloudName(id) + "-"
}

// roleFor returns the role that the team's tasks will assume. The cluster's setting decides, if it has one.
func roleFor(id *api.Identity, team, account string) (role, error) {
	arn := id.AWSRole
	if arn == "" && account == "" {
		return role{}, cli.Usagef("--account is required, because the cluster has no roles in AWS yet")
	}
	if arn == "" {
		arn = rolePrefix(id, account) + team
	}
	found := awsRole().FindStringSubmatch(arn)
	if found == nil {
		return role{}, fmt.Errorf("%q is not the ARN of a role: correct the setting identity_aws_role_prefix", arn)
	}
	r := role{partition: found[1], account: found[2], path: found[3], name: found[4]}
	if account != "" && account != r.account {
		return role{}, cli.Usagef("--account %s: the setting identity_aws_role_prefix names %s", account, r.account)
	}
	if len(r.name) > maxRoleName {
		return role{}, fmt.Errorf("AWS allows %d characters for a role, but %s has %d: "+
			"use a shorter name for the team, or a shorter identity_aws_role_prefix", maxRoleName, r.name, len(r.name))
	}
	return r, nil
}

// trustPolicy compares the whole subject, because the name of one team can be the beginning of another's.
func trustPolicy(provider, issuer, subject string) string {
	return policy(object{
		"Effect":    "Allow",
		"Action":    "sts:AssumeRoleWithWebIdentity",
		"Principal": object{"Federated": provider},
		"Condition": object{"StringEquals": object{issuer + ":aud": api.AWSAudience, issuer + ":sub": subject}},
	})
}

func bucketPolicy(partition string, g grant) string {
	bucket := "arn:" + partition + ":s3:::" + g.bucket
	actions := []string{"s3:GetBucketLocation", "s3:ListBucket", "s3:GetObject"}
	if g.write {
		actions = append(actions, "s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload")
	}
	return policy(object{"Effect": "Allow", "Action": actions, "Resource": []string{bucket, bucket + "/*"}})
}

func policy(statement object) string {
	return jsonText(object{"Version": "2012-10-17", "Statement": []object{statement}})
}
