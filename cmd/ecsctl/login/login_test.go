//go:build unix

package login

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ecs/cmd/ecsctl/contexts"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/cmd/ecsctl/keys"
	"ecs/cmd/ecsctl/run"
	"ecs/cmd/ecsctl/tasks"
	"ecs/internal/access"
	"ecs/test/fake/apitest"
	"ecs/test/fake/issuer"
)

const ann = "ann@example.com"

var invoke = clitest.Commands(Command, keys.Access, keys.Command, contexts.Command, tasks.Command, run.Command)

// laptop has a cluster with the rule staff, and a context boss with an admin key.
type laptop struct {
	*testing.T
	url    string
	issuer *issuer.Issuer
	dir    string // it has the contexts, and is the only directory in PATH
	env    []string
	stdin  string
	isLate atomic.Bool // the cluster hands out credentials that have already expired
}

func newLaptop(t *testing.T) *laptop {
	l := &laptop{T: t, issuer: issuer.Start(t), dir: t.TempDir()}
	t.Setenv("PATH", l.dir) // the real gcloud must never run
	w, put := apitest.KeyWorld(t, func(c *apitest.Config) {
		c.Now = func() time.Time {
			if l.isLate.Load() {
				return time.Now().Add(-2 * time.Hour)
			}
			return time.Now()
		}
	})
	put(access.Key{ID: "boss", Role: access.Admin})
	l.url, l.env = w.URL, []string{"XDG_CONFIG_HOME=" + l.dir, "ECS_KEY=", "ECS_SECRET=", "ECS_ENDPOINT="}
	l.run("context add boss --api-key boss --api-secret secret --endpoint "+w.URL, 0, "")
	l.run("access allow staff --team research --domain example.com --audience ecs --issuer "+l.issuer.URL, 0, "staff")
	return l
}

func (l *laptop) run(args string, status int, says string) {
	l.Helper()
	i := invoke(nil, l.env...)
	i.Stdin = strings.NewReader(l.stdin)
	got := i.Run(strings.Fields(args))
	if text := i.Out.String() + i.Err.String(); got != status || !strings.Contains(text, says) {
		l.Errorf("%s: got the status %d, want %d and %q:\n%s", args, got, status, says, text)
	}
}

func (l *laptop) write(name, text string) string {
	path := filepath.Join(l.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		l.Fatal(err)
	}
	return path
}

// logInTooEarly saves a credential that has expired.
func (l *laptop) logInTooEarly(args string) {
	l.isLate.Store(true)
	l.run(args, 0, "logged in")
	l.isLate.Store(false)
}

func TestGcloudIsTheDefaultAndRenewsOnlyTheSamePerson(t *testing.T) {
	l := newLaptop(t)
	l.run("login", 1, "gcloud is not installed")
	l.write("gcloud", "#!/bin/sh\necho 'Please run: gcloud auth login' >&2; exit 1")
	l.run("login", 1, "Please run: gcloud auth login")
	signIn := func(address string) {
		l.write("gcloud", "#!/bin/sh\ntest \"$*\" = 'auth print-identity-token' && echo "+l.issuer.TokenOf(address))
	}
	signIn(ann)
	l.logInTooEarly("login")
	signIn("bob@example.com")
	l.run("tasks ls", 1, "is now that of bob@example.com")
	signIn(ann)
	l.run("tasks ls", 0, "")
	l.write("gcloud", "#!/bin/sh\nexit 1")
	l.run("keys show "+ann, 0, "research") // the renewed credential was saved
	l.run("--context boss access block "+ann, 0, "is blocked")
	l.run("tasks ls", 1, "log in again")
	l.run("--context boss access ls", 0, "BLOCKED")
	l.run("--context boss access unblock "+ann, 0, "may log in again")
	l.run("--context boss access rm staff", 0, "revoked")
	l.run("--context boss access rm boss", 1, "no access rule")
}

func TestAnExpiredCredentialFromStdinAsksForALogin(t *testing.T) {
	l := newLaptop(t)
	l.stdin = l.issuer.TokenOf(ann) + "\n"
	l.run("login --from stdin --name boss", 1, "would be lost")
	l.logInTooEarly("login --from stdin")
	l.run("tasks ls", 1, "log in again with `ecsctl login`")
	l.run("login", 0, "logged in as "+ann)
	l.run("tasks ls", 0, "")
	saved, err := os.ReadFile(filepath.Join(l.dir, "ecs", "contexts.yaml"))
	if err != nil || strings.Contains(string(saved), strings.TrimSpace(l.stdin)) {
		t.Errorf("got %v and %s, want a file without the token", err, saved)
	}
}

func TestALoginThroughOneEndpointKeepsTheOthers(t *testing.T) {
	l := newLaptop(t)
	l.stdin = l.issuer.TokenOf(ann)
	all := l.url + "," + l.url + "/second"
	l.run("login --from stdin --endpoint "+all, 0, "logged in")
	l.run("login --endpoint "+l.url, 0, "logged in")
	l.run("context show", 0, all)
}

func TestCIJobsLogInWithoutFlags(t *testing.T) {
	l := newLaptop(t)
	github := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "Bearer job" && r.FormValue("api-version") == "2.0" {
			claims := issuer.Claims{"aud": r.FormValue("audience"), "repository": "a/b", "sub": "repo:a/b:ref:x"}
			fmt.Fprintf(w, `{"value":%q}`, l.issuer.TokenOf("", claims))
		}
	}))
	defer github.Close()
	l.run("access allow builds --team ci --repository a/b --audience "+l.url+" --issuer "+l.issuer.URL,
		0, "repository=a/b")
	l.run("context rm boss", 0, "")
	l.env = append(l.env, "ECS_ENDPOINT="+l.url, "GITHUB_ACTIONS=true")
	l.run("login", 1, "id-token: write")
	l.env = append(l.env, "ACTIONS_ID_TOKEN_REQUEST_URL="+github.URL+"?api-version=2.0",
		"ACTIONS_ID_TOKEN_REQUEST_TOKEN=job")
	l.logInTooEarly("login")
	l.run("tasks ls", 0, "")
	l.run("context show", 0, "a/b, from github, with the rule builds")

	l.run("context rm login-127.0.0.1", 0, "")
	l.env = append(l.env, "ECS_ID_TOKEN="+l.issuer.TokenOf(ann))
	l.run("login --json", 0, `"person": "`+ann)
	l.run("tasks ls", 2, "an API key and its secret are required")
}

func TestMistakesAreExplained(t *testing.T) {
	l := newLaptop(t)
	allow := "access allow a --team a --audience a --issuer https://id.test "
	l.run(allow, 1, "would admit anybody")
	l.run(allow+"--claim groups=a --domain=", 2, "needs a domain")
	l.run(allow+"--claim groups=a --email=", 2, "needs a claim and a value")
	l.run(allow+"--claim groups=a --claim groups=b", 2, "one rule for each value")
	l.run("login a.b.c", 2, "takes no arguments")
	l.run("login --from a.b.c", 2, "--from must be")
	l.run("login --from env:MISSING", 1, "is empty")
	l.run("login --from file:"+l.write("key", "a:b"), 1, "not an ID token")
	l.run("login --from file:"+l.write("token", l.issuer.TokenOf("eve@evil.org")), 1, "no access rule matches")
}

func TestABlockListsTheKeysThatAnAdminHasMade(t *testing.T) {
	l := newLaptop(t)
	const allow = "access allow admins --team ops --role admin --email dan@ops.example --audience ecs --issuer "
	l.run(allow+l.issuer.URL, 0, "")
	l.stdin = l.issuer.TokenOf("dan@ops.example")
	l.run("login --from stdin", 0, "logged in")
	l.run("keys create --name spare --role admin", 0, "")
	l.run("--context boss access block --stop dan@ops.example", 0, "spare")
}

func TestATokenFileMayBeginWithAByteOrderMark(t *testing.T) {
	l := newLaptop(t)
	l.run("login --from file:"+l.write("token", "\ufeff"+l.issuer.TokenOf(ann)+"\r\n"), 0, "logged in")
}

func TestATokenFollowsNoRedirect(t *testing.T) {
	l := newLaptop(t)
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("another server got a body of %d bytes", r.ContentLength)
		w.WriteHeader(http.StatusBadRequest)
	}))
	defer other.Close()
	front := httptest.NewServer(http.RedirectHandler(other.URL, http.StatusTemporaryRedirect))
	defer front.Close()
	l.stdin = l.issuer.TokenOf(ann)
	l.run("login --from stdin --endpoint "+front.URL, 1, "follows no redirect")
	l.run("login --from stdin --endpoint ecs.invalid", 1, "not sent over plain HTTP")
}

func TestAFailedRenewalIsNotRepeatedByEachCommand(t *testing.T) {
	l := newLaptop(t)
	l.write("gcloud", "#!/bin/sh\necho "+l.issuer.TokenOf(ann))
	l.run("login", 0, "logged in")
	vars := func(name string) (string, bool) { return l.dir, name == "XDG_CONFIG_HOME" }
	err := cli.ChangeContexts(vars, func(f *cli.Contexts) error {
		f.Contexts[f.Current].Login.RenewAt = time.Now().Add(-time.Second)
		return nil
	})
	calls := l.write("calls", "")
	l.write("gcloud", "#!/bin/sh\necho call >>"+calls+"; exit 1")
	l.run("tasks ls", 0, "")
	l.run("tasks ls", 0, "")
	if got, _ := os.ReadFile(calls); string(got) != "call\n" || err != nil {
		t.Errorf("got %q and %v, want one call of gcloud", got, err)
	}
}

func TestStoppingARuleIncludesItsEarlierVersions(t *testing.T) {
	l := newLaptop(t)
	l.stdin = l.issuer.TokenOf(ann)
	l.run("login --from stdin", 0, "logged in")
	l.run("run --detach --exec=false busybox:1 true", 0, "")
	l.run("--context boss access allow staff --team other --domain example.com --audience ecs --issuer "+l.issuer.URL,
		0, "the old rule is revoked")
	l.run("--context boss access rm --stop staff", 0, "earlier version of the rule (tasks: 1")
}
