//go:build unix

package identity

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// stub stands in for gcloud, aws and ecsctl. It logs each call with a | after each argument, and keeps uploaded files.
// Calls that match the pattern in $FAIL fail.
const stub = `#!/bin/sh
printf '%s|' "${0##*/}" "$@" | tr -d ' \n' >>calls
echo >>calls
case "$*" in
$FAIL) exit 1 ;;
"projects describe"*) echo 42 ;;
"sts get-caller-identity"*) echo 123456789012 ;;
"s3 cp - "*) cat >"${4##*/}" ;;
esac
for word; do
	case $word in --jwk-json-path=*) cat "${word#*=}" >jwks.json ;; esac
done
`

// These patterns for $FAIL describe a cloud in which nothing, or everything, has been created.
const (
	emptyGoogle = "iam * describe *"
	emptyAWS    = "iam get-*"
	nothing     = "nothing"
)

// shellRun is the result of running a script.
type shellRun struct {
	dir    string
	calls  string
	failed bool
}

// runScript pipes a script to sh, as if it were pasted. Its PATH has no real client of a cloud.
func runScript(t *testing.T, script, fail string) shellRun {
	t.Helper()
	bin, temporary := t.TempDir(), t.TempDir()
	for _, name := range []string{"gcloud", "aws", "ecsctl"} {
		must(t, os.Symlink(stubFile, filepath.Join(bin, name)))
	}
	for _, name := range []string{"cat", "mktemp", "rm", "tr"} {
		path, err := exec.LookPath(name)
		must(t, err)
		must(t, os.Symlink(path, filepath.Join(bin, name)))
	}
	run := shellRun{dir: t.TempDir()}
	cmd := exec.Command("/bin/sh")
	cmd.Dir = run.dir
	cmd.Env = []string{"PATH=" + bin, "TMPDIR=" + temporary, "FAIL=" + fail}
	cmd.Stdin = strings.NewReader(script + "echo status $?\n")
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "status ") {
		t.Fatalf("the script has ended the shell: %v\n%s", err, out)
	}
	if left, _ := os.ReadDir(temporary); len(left) > 0 {
		t.Errorf("the script has left %v", left)
	}
	run.failed = !strings.HasSuffix(string(out), "status 0\n")
	run.calls = run.file(t, "calls")
	return run
}

// stubFile is written before any test starts a process, which could keep it open for writing.
var stubFile string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "ecs-stub-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	stubFile = filepath.Join(dir, "stub")
	if err := os.WriteFile(stubFile, []byte(stub), 0o700); err != nil {
		panic(err)
	}
	m.Run()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (r shellRun) file(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(r.dir, name))
	must(t, err)
	return string(text)
}

// has checks that the script has succeeded with calls that contain these texts, in this order.
func (r shellRun) has(t *testing.T, texts ...string) {
	t.Helper()
	if r.failed {
		t.Errorf("the script has failed after:\n%s", r.calls)
	}
	rest := r.calls
	for _, text := range texts {
		var found bool
		if _, rest, found = strings.Cut(rest, text); !found {
			t.Fatalf("want %s at its place in:\n%s", text, r.calls)
		}
	}
}

func (r shellRun) lacks(t *testing.T, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if strings.Contains(r.calls, text) {
			t.Errorf("want no %s in:\n%s", text, r.calls)
		}
	}
}

func TestGoogleIsSetUpForTheFirstTeam(t *testing.T) {
	const pool = "//iam.googleapis.com/projects/42/locations/global/workloadIdentityPools/ecs-abcd1234"
	f := newCluster()
	expect(t, f, "setup google --team red --bucket pages", cli.ExitUsage, "--project is required")
	script := expect(t, f, "setup google --team red --bucket gs://pages/ --project my-project", 0, "uniform")

	run := runScript(t, script, emptyGoogle)
	run.has(t, "pools|create|ecs-abcd1234|--project=my-project|--location=global|\n",
		"create-oidc|cluster|--workload-identity-pool=ecs-abcd1234|", "|--issuer-uri="+f.identity.Issuer+"|",
		"ecsctl|cluster|set|identity_google_provider="+pool+"/providers/cluster|\n",
		"add-iam-policy-binding|gs://pages|--role=roles/storage.objectViewer|",
		"|--member=principal:"+pool+"/subject/spiffe://"+clusterID+"/team/red|\n")
	wantJSON(t, run.file(t, "jwks.json"), f.identity.JWKS())

	again := runScript(t, script, nothing)
	again.has(t, "update-oidc|cluster|", "add-iam-policy-binding")
	again.lacks(t, "create")

	denied := runScript(t, script, "*-oidc *")
	denied.lacks(t, "ecsctl", "add-iam-policy-binding")
	if !denied.failed {
		t.Error("the script has succeeded although gcloud has failed")
	}
}

func TestASecondTeamUsesThePoolOfTheSetting(t *testing.T) {
	f := newCluster()
	f.identity.GoogleProvider = googleIAM + provider
	for _, flag := range []string{"", "--project other-project"} {
		run := runScript(t, expect(t, f, "setup google --team blue --bucket a_b --write "+flag, 0), nothing)
		run.has(t, "gs://a_b|--role=roles/storage.objectUser|", "/workloadIdentityPools/own-pool/subject/", "/blue|\n")
		run.has(t, "update-oidc|"+provider+"|--issuer-uri="+f.identity.Issuer+"|--jwk-json-path=")
		run.lacks(t, "create", "ecsctl")
	}
}

func TestTwoClustersGetDifferentNames(t *testing.T) {
	f := newCluster()
	f.id = strings.Replace(clusterID, "1234", "5678", 1)
	f.setIssuer("https://ecs.test")
	expect(t, f, "setup google --team red --bucket pages --project my-project", 0, "create ecs-abcd5678 ")
	expect(t, f, "setup aws --team red --bucket pages --account 123456789012", 0, "--role-name ecs-abcd5678-red ")
}

func TestTheScriptChangesTheClusterThatTheFlagsName(t *testing.T) {
	f := newCluster()
	f.setIssuer("https://ecs.test/it's-$HOME-%s")
	args := "setup google --team red --bucket pages --project my-project --api-key it's-%s --api-secret hunter2"
	var p plan
	must(t, json.Unmarshal([]byte(expect(t, f, args+" --json", 0)), &p))
	run := runScript(t, p.Script, emptyGoogle)
	run.has(t, "|--issuer-uri="+f.identity.Issuer+"|", "ecsctl|--api-key=it's-%s|cluster|set|")
	run.lacks(t, "hunter2")
}

func TestIssuersThatACloudRefusesAreRefused(t *testing.T) {
	const aws = "setup aws --team red --bucket pages --account 123456789012"
	f := newCluster()
	expect(t, f, aws, cli.ExitFailed, "ecsctl cluster set identity_issuer=")
	f.identity.GoogleProvider = googleIAM + provider
	f.setIssuer("https://ecs.test:8448")
	expect(t, f, aws, cli.ExitFailed, "without a port", "update-oidc "+provider+" --issuer-uri=")
	f.setIssuer("http://127.0.0.1")
	expect(t, f, aws, cli.ExitFailed, "https://")
	expect(t, f, "setup google --team red --bucket pages", cli.ExitFailed, "https://")
}

func TestAWSIsSetUpForAPublicCluster(t *testing.T) {
	f := newCluster()
	f.setIssuer("https://ecs.test")
	expect(t, f, "setup aws --team red --bucket pages", cli.ExitUsage, "--account is required")
	script := expect(t, f, "setup aws --team red --bucket pages --account 123456789012", 0)

	run := runScript(t, script, emptyAWS)
	run.has(t, "create-open-id-connect-provider|--url|https://ecs.test|--client-id-list|sts.amazonaws.com|\n",
		"create-role|--role-name|ecs-abcd1234-red|--path|/|",
		`{"StringEquals":{"ecs.test:aud":"sts.amazonaws.com","ecs.test:sub":"spiffe://`+clusterID+`/team/red"}}`,
		`{"Federated":"arn:aws:iam::123456789012:oidc-provider/ecs.test"}`,
		"put-role-policy|", `["arn:aws:s3:::pages","arn:aws:s3:::pages/*"]`,
		"ecsctl|cluster|set|identity_aws_role_prefix=arn:aws:iam::123456789012:role/ecs-abcd1234-|\n")
	run.lacks(t, "s3:PutObject", "s3|cp")

	again := runScript(t, script, nothing)
	again.has(t, "put-role-policy")
	again.lacks(t, "create")

	script = expect(t, f, "setup aws --team red --bucket pages --account 999999999999", 0)
	if other := runScript(t, script, emptyAWS); !other.failed || strings.Contains(other.calls, "|iam|") {
		t.Errorf("the script has gone on in another account:\n%s", other.calls)
	}
}

func TestAPrivateClusterCopiesItsDocumentsToS3(t *testing.T) {
	f := newCluster()
	f.setIssuer(bucketURL)
	run := runScript(t, expect(t, f, "setup aws --team red --bucket pages --account 123456789012", 0), emptyAWS)
	run.has(t, "s3://our-keys/ecs/.well-known/openid-configuration|", "s3://our-keys/ecs/.well-known/jwks.json|",
		"create-open-id-connect-provider|--url|"+bucketURL+"|", `"our-keys.s3.eu-west-1.amazonaws.com/ecs:sub"`)
	wantJSON(t, run.file(t, "jwks.json"), f.identity.JWKS())
	wantJSON(t, run.file(t, "openid-configuration"), api.Discovery{Issuer: bucketURL})
}

func TestASecondTeamUsesTheRoleOfTheSetting(t *testing.T) {
	const args = "setup aws --team blue --bucket pages --write"
	f := newCluster()
	f.setIssuer("https://ecs.test")
	f.identity.AWSRole = "arn:aws-us-gov:iam::123456789012:role/teams/own-blue"
	run := runScript(t, expect(t, f, args, 0), "iam get-role *")
	run.has(t, "create-role|--role-name|own-blue|--path|/teams/|", "s3:PutObject", "arn:aws-us-gov:s3:::pages/*")
	run.lacks(t, "create-open-id-connect-provider", "ecsctl")

	expect(t, f, args+" --account 999999999999", cli.ExitUsage, "names 123456789012")
	f.identity.AWSRole = "arn:aws:iam::123456789012:role/" + strings.Repeat("a", 65)
	expect(t, f, args, cli.ExitFailed, "64 characters")
}
