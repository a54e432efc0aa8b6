//go:build long

package clouds

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/images"
)

// operateAWS runs a script whose AWS CLI has the operator's key, and sends everything to one address.
func (s *stage) operateAWS(t *testing.T, endpoint, script string) {
	t.Helper()
	s.operate(t, script, fmt.Sprintf(`aws() { %s/python/bin/aws "$@"; }`, s.tools), "AWS_ENDPOINT_URL="+endpoint,
		"AWS_REGION=us-east-1", "AWS_ACCESS_KEY_ID="+operatorKey, "AWS_SECRET_ACCESS_KEY="+operatorSecret)
}

// awsTask is a task that runs the AWS CLI, and what must become of it.
type awsTask struct {
	name    string
	team    *harness.Cluster
	flags   string
	script  string
	fails   bool
	pattern string // of the output
}

func (a awsTask) run(t *testing.T, s *stage) {
	args := []string{"run", "--memory", "1g", "--allow-host", s.address(s3Port), "--allow-host", s.address(proxyPort)}
	for _, variable := range append(s.confinement(), "AWS_ENDPOINT_URL=http://"+s.address(s3Port)) {
		args = append(args, "-e", variable)
	}
	args = slices.Concat(args, strings.Fields(a.flags), []string{images.Clouds, "sh", "-ec", a.script})
	stdout, stderr, status := a.team.Ecsctl(args...)
	if (status != 0) != a.fails || !regexp.MustCompile("(?s)"+a.pattern).MatchString(stdout+stderr) {
		t.Errorf("got status %d, want a failure: %v, and %q in:\n%s%s", status, a.fails, a.pattern, stdout, stderr)
	}
}

// One team's name is a prefix of the other's, so this test fails if the trust policy compares only prefixes.
func TestTheAWSCLIReachesOnlyTheBucketOfItsTeam(t *testing.T) {
	s := newStage(t)
	iam := serveIAM(s)
	iamURL := "http://" + s.address(80) + "/aws/"
	red, red2, green := s.team(t, "red"), s.team(t, "red2"), s.team(t, "green")
	s.publishIssuer(t)
	s.operateAWS(t, iamURL, s.ecsctl(t, "identity setup aws --team red --bucket pages --account "+account))
	s.operateAWS(t, iamURL, s.ecsctl(t, "identity setup aws --team red2 --bucket results --write"))
	redRole := harness.DecodeJSON[api.Identity](t, []byte(s.ecsctl(t, "identity show --team red --json"))).AWSRole

	startSeaweed(t, s, iam.seaweedConfig())
	s.operateAWS(t, "http://"+s.address(s3Port),
		"aws s3 mb s3://pages; aws s3 mb s3://results; echo only for red | aws s3 cp - s3://pages/page")

	const (
		aws        = "--identity aws"
		read       = "aws s3 cp s3://pages/page -"
		noRole     = `AccessDenied\) when calling the AssumeRoleWithWebIdentity`
		noDownload = `\(403\) when calling the HeadObject`
	)
	for _, task := range []awsTask{
		{name: "the team reads its bucket", team: red, flags: aws,
			script: "aws s3 ls s3://pages; " + read, pattern: " page\n.*only for red\n"},
		{name: "the team may not write", team: red, flags: aws,
			script: "echo new | aws s3 cp - s3://pages/new",
			fails:  true, pattern: `AccessDenied\) when calling the PutObject`},
		{name: "a team with --write writes and deletes", team: red2, flags: aws,
			script:  "o=s3://results/new; echo new | aws s3 cp - $o; aws s3 cp $o -; aws s3 rm $o",
			pattern: "^new\ndelete: "},
		{name: "another team is refused", team: red2, flags: aws, script: read, fails: true, pattern: noDownload},
		{name: "another team is refused the first one's role", team: red2, flags: aws + " -e AWS_ROLE_ARN=" + redRole,
			script: read, fails: true, pattern: noRole},
		{name: "a team without a role is refused", team: green, flags: aws, script: read, fails: true, pattern: noRole},
		{name: "a task that does not ask has no credentials", team: red,
			script: read, fails: true, pattern: "Unable to locate credentials"},
	} {
		t.Run(task.name, func(t *testing.T) { task.run(t, s) })
	}

	t.Run("a private cluster copies its documents", func(t *testing.T) {
		s.ecsctl(t, "cluster set identity_issuer=https://our-keys.s3.eu-west-1.amazonaws.com/ecs")
		s.operateAWS(t, iamURL, s.ecsctl(t, "identity setup aws --team green --bucket pages"))
		iam.mu.Lock()
		defer iam.mu.Unlock()
		for _, path := range []string{api.DiscoveryPath, api.JWKSPath} {
			_, _, served := s.Get(0, path)
			copied := []byte(iam.objects["our-keys/ecs"+path])
			if !reflect.DeepEqual(harness.DecodeJSON[object](t, copied), harness.DecodeJSON[object](t, served)) {
				t.Errorf("got %s in the bucket, want %s", copied, served)
			}
		}
	})
	s.wantedOnly(t)
}
