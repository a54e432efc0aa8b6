package run

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

// loggedIn returns the variable for a Docker configuration with that content.
func loggedIn(t *testing.T, config string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "config.json"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	return "DOCKER_CONFIG=" + dir
}

func TestTheLoginOfTheImagesRegistryIsSentOnRequest(t *testing.T) {
	config := loggedIn(t, `{"auths":{"https://index.docker.io/v1/":{"username":"hub","password":"s3cret"},"r.test:5000":{"username":"own","password":"s3cret"}}}`)
	for _, tt := range []struct{ args, user, says string }{
		{"--with-registry-auth r.test:5000/app", "own", ""},
		{"--with-registry-auth docker.io/team/app", "hub", ""},
		{"--with-registry-auth index.docker.io/team/app:1", "hub", ""},
		{"--with-registry-auth docker.io.test/app", "", "docker login docker.io.test"},
		{"--with-registry-auth r.test/app", "", "docker login r.test"},
		{"r.test:5000/app", "", ""},
	} {
		s := clitest.NewService(t)
		i := invoke(s, config)
		if status := i.Run(strings.Fields("run -d " + tt.args)); status != 0 {
			t.Fatalf("%s: got status %d: %s", tt.args, status, i.Err)
		}
		user, said := "", i.Err.String()
		if auth := s.Submitted[0].RegistryAuth; auth != nil {
			user = auth.Username
		}
		if user != tt.user || (said == "") != (tt.says == "") || !strings.Contains(said, tt.says) {
			t.Errorf("%s: got the user %q and %q, want %q and %q", tt.args, user, said, tt.user, tt.says)
		}
	}
}

func TestThePullPolicyIsSentUnlessItIsTheDefault(t *testing.T) {
	for policy, want := range map[string]string{"always": api.PullAlways, "never": api.PullNever, "missing": ""} {
		s := clitest.NewService(t)
		i := invoke(s)
		if status := i.Run([]string{"run", "-d", "--pull", policy, "busybox"}); status != 0 || s.Submitted[0].Pull != want {
			t.Errorf("%s: got status %d, %q and %+v, want the policy %q", policy, status, i.Err, s.Submitted, want)
		}
	}
}

func TestWrongFlagsForTheImageSubmitNothing(t *testing.T) {
	for args, says := range map[string]string{
		"--with-registry-auth --registry-user me r.test/app": "leave out one",
		"--pull sometimes r.test/app":                        "always, missing or never",
		"--registry-user me r.test/app":                      "ECS_REGISTRY_PASSWORD",
		"--with-registry-auth r.test/app":                    "config.json is not valid",
		"--with-registry-auth r.test/App":                    "not an image reference",
	} {
		s := clitest.NewService(t)
		i := invoke(s, loggedIn(t, "{"))
		if status := i.Run(strings.Fields("run -d " + args)); status != cli.ExitService || !strings.Contains(i.Err.String(), says) || len(s.Submitted) != 0 {
			t.Errorf("%s: got status %d, %q and %d tasks, want 125, %q and none", args, status, i.Err, len(s.Submitted), says)
		}
	}
}

func TestPasswordInAnImagesNameIsNotShown(t *testing.T) {
	i := invoke(clitest.NewService(t), loggedIn(t, "{}"))
	status := i.Run(strings.Fields("run --with-registry-auth --pull never user:sekret@127.0.0.1:18899/a/b:1 true"))
	if said := i.Err.String(); status != cli.ExitService || strings.Contains(said, "sekret") || !strings.Contains(said, "not an image reference") {
		t.Errorf("got status %d, %q, want a refusal without the password", status, said)
	}
}

func TestTheDefaultRegistryIsKnownOnlyIfAllNodesNameIt(t *testing.T) {
	node := func(status, registry string) api.Node {
		return api.Node{Status: status, Attributes: map[string]string{api.AttributeDefaultRegistry: registry}}
	}
	for _, tt := range []struct {
		nodes []api.Node
		want  string
	}{
		{[]api.Node{node("ready", "docker.io"), node("draining", "docker.io")}, "docker.io"},
		{[]api.Node{node("left", "docker.io"), node("ready", "r.test:5000/team")}, "r.test:5000"},
		{[]api.Node{node("ready", "docker.io"), node("lost", "r.test")}, ""},
		{[]api.Node{{Status: "ready"}, node("ready", "docker.io")}, ""},
		{nil, ""},
	} {
		if got := defaultRegistry(tt.nodes); got != tt.want {
			t.Errorf("%v: got %q, want %q", tt.nodes, got, tt.want)
		}
	}
}
