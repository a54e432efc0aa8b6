//go:build full

package system

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/harness/canary"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/tokens"
)

const vaultAudience = "https://vault.example"

// identityStage is a cluster whose tokens go-oidc verifies through the discovery document.
type identityStage struct {
	*cluster
	verifier *oidc.IDTokenVerifier
	subject  string
	// headers has the first part of each token that was seen. All tokens of one key begin with it.
	headers canary.Set
}

// `test/scripts/runtimes gvisor` runs this test in gVisor too.
func TestIdentityTokens(t *testing.T) {
	t.Parallel()
	own := ownCluster(t, "--controls", "3", "--agents", "1", "--agent-cpus", "8", "--warm-count", "1")
	s := identityStage{cluster: own, headers: canary.Set{}}
	s.ReconfigureAgents(t, "log_level: debug")
	s.discover(t)
	t.Run("warm containers", s.warmContainers)

	b := s.sandboxThroughFaults(t)
	t.Run("fork and commit", func(t *testing.T) { s.forkAndCommit(t, b) })
	t.Run("stored files", s.storedFiles)
	if err := b.Kill(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Run("other runtime", s.otherRuntime)
}

// sandboxThroughFaults returns a sandbox whose token has stayed valid through each event that could end it.
func (s identityStage) sandboxThroughFaults(t *testing.T) box {
	const lease = api.Duration(2 * time.Minute)
	b := s.openBox(t, api.TaskRequest{Identity: []string{"vault=" + vaultAudience}, Lease: lease})
	first := s.claims(t, b)
	if first.Subject != s.subject || first.Task != b.ID() || first.Expiry.Sub(first.IssuedAt) > time.Hour {
		t.Fatalf("got %+v, want the subject %s and the task %s for at most an hour", first, s.subject, b.ID())
	}
	b.sh(t, "! touch /.ecs/identity/vault 2>/dev/null")
	s.renewedBy(t, b, "a rotation", func() { s.rotate(t) })
	s.renewedBy(t, b, "a restart of the agent", func() {
		agent := s.Agents()[0]
		harness.Signal(t, agent.PID, syscall.SIGKILL)
		s.Restart(t, agent)
		s.Back(t, agent)
	})
	s.renewedBy(t, b, "a change of the leader", func() {
		s.Restart(t, s.KillLeader(t))
		harness.Within(t, time.Minute, "a new leader", s.LedByOne)
	})
	s.renewedBy(t, b, "a resume", func() { b.pause(t); b.resume(t) })
	return b
}

// discover makes a load balancer the issuer, and creates a verifier that knows nothing but its address.
func (s *identityStage) discover(t *testing.T) {
	balancer := s.Serve(t, s.Proxy())
	client := s.Client(t)
	if _, err := client.ChangeSettings(t.Context(), map[string]*string{"identity_issuer": &balancer.URL}); err != nil {
		t.Fatal(err)
	}
	described, err := client.Identity(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	web := &http.Client{Transport: s.Proxy().Transport}
	var provider *oidc.Provider
	harness.Within(t, time.Minute, "the discovery document names the issuer", func() bool {
		provider, err = oidc.NewProvider(oidc.ClientContext(t.Context(), web), balancer.URL)
		return err == nil
	})
	s.verifier = provider.Verifier(&oidc.Config{ClientID: vaultAudience})
	s.subject = described.Subject
}

// claims verifies the token that a sandbox has now.
func (s identityStage) claims(t *testing.T, b box) tokens.Claims {
	t.Helper()
	token := b.sh(t, "cat /.ecs/identity/vault")
	claims, err := tokens.VerifyWith(t.Context(), s.verifier, token)
	if err != nil {
		t.Fatal(err)
	}
	header, _, _ := strings.Cut(token, ".")
	s.headers["a token "+header] = header
	return claims
}

// renewedBy checks that a sandbox has a valid token after an event, and soon gets a new one.
func (s identityStage) renewedBy(t *testing.T, b box, what string, event func()) {
	t.Helper()
	before := s.claims(t, b)
	event()
	harness.Within(t, time.Minute, "a new token after "+what, func() bool {
		_, err := b.Processes(t.Context())
		return err == nil && s.claims(t, b).ID != before.ID
	})
}

func (s identityStage) rotate(t *testing.T) {
	for _, step := range []string{api.RotationBegin, api.RotationFinish} {
		if _, err := s.Client(t).RotateSigningKey(t.Context(), step); err != nil {
			t.Fatal(err)
		}
	}
}

// The tasks take turns, so that a warm container with the token of the task before would be noticed.
func (s identityStage) warmContainers(t *testing.T) {
	for _, identity := range [][]string{{"vault=" + vaultAudience}, nil} {
		harness.Within(t, time.Minute, "a task gets a warm container", func() bool {
			got := s.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Identity: identity, User: "nobody",
				Isolation: os.Getenv("ECS_TEST_ISOLATION"), Command: harness.Sh("grep -c . /.ecs/identity/vault")})
			if (harness.CodeOf(got) == "0") != (identity != nil) {
				t.Fatalf("with %q: got %s %s %+v", identity, harness.CodeOf(got), got.Reason, got.Stderr)
			}
			return got.Warm == "hit"
		})
	}
}

func (s identityStage) forkAndCommit(t *testing.T, b box) {
	b.sh(t, "echo ordinary-content >/ordinary")
	forks, err := b.Fork(t.Context(), api.ForkRequest{})
	if err != nil {
		t.Fatal(err)
	}
	fork := box{forks[0], b.client}
	if got := s.claims(t, fork); got.Task != fork.ID() {
		t.Errorf("the fork %s has a token of %s", fork.ID(), got.Task)
	}
	if err := fork.Kill(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := b.Commit(t.Context(), "committed"); err != nil {
		t.Fatal(err)
	}
	got := s.Run(t, 0, api.TaskRequest{Image: "ecs.internal/committed",
		Command: harness.Sh("test -e /ordinary && ! test -e /.ecs/identity")})
	if harness.CodeOf(got) != "0" {
		t.Errorf("the committed image: got %s %s, want its files and no tokens", harness.CodeOf(got), got.Reason)
	}
}

// storedFiles searches the logs, journals, Raft's files and saved layers. It has to find the container's own token and
// the content of a saved file, or it would prove nothing.
func (s identityStage) storedFiles(t *testing.T) {
	s.headers["a saved file"] = "ordinary-content"
	places := s.headers.InFiles(t, s.Dir)
	for _, place := range places {
		path, found, _ := strings.Cut(place, " contains ")
		if strings.Contains(found, "a token") && filepath.Base(filepath.Dir(path)) != "identity" {
			t.Errorf("a token is stored: %s", place)
		}
	}
	for _, want := range []string{`/identity/vault contains a token`, `/objects/.* a saved file`} {
		if !regexp.MustCompile(want).MatchString(strings.Join(places, "\n")) {
			t.Errorf("the search has missed %s, and found only %q", want, places)
		}
	}
}

func (s identityStage) otherRuntime(t *testing.T) {
	other := harness.OtherRuntime()
	s.ReconfigureAgents(t, "runtime: "+other)
	harness.Within(t, time.Minute, "the node has the runtime "+other, func() bool {
		return (s.ListNodes(t)[0].Attributes[task.AttributeDirect] != "") == (other == "direct")
	})
	s.sandboxThroughFaults(t)
}
