//go:build full

package hosts

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/harness/canary"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/internet"
	"ecs/test/images"
)

// The steps share one cluster to save time, and take turns because they change the same secrets.
func TestStoredSecrets(t *testing.T) {
	t.Parallel()
	v := newVault(t)
	v.step(t, "variables", variables)
	v.step(t, "resume with a variable", resumeWithAVariable)
	v.step(t, "person leaves", personLeaves)
	v.step(t, "other team", otherTeam)
	v.step(t, "audit", audit)
	v.step(t, "programs", programs)
	v.step(t, "no other host", noOtherHost)
	v.step(t, "wide lists", wideLists)
	v.step(t, "whole headers", wholeHeaders)
	v.step(t, "certificates", certificates)
	v.step(t, "missing parts", missingParts)
	v.step(t, "memory", memory)
	v.step(t, "restore", restore)
	v.step(t, "other runtime", otherRuntime)
	v.step(t, "files", files) // it also sees what all earlier steps have left
}

// The hosts of the secrets.
const (
	apiHost = "api." + internet.Site
	gitHost = "git." + internet.Site
	// impostor has a certificate that does not cover its name.
	impostor = "not.covered." + internet.Site
)

const basicUser = "bot"

// vault is a stage on which the team red has three secrets. PASSWORD is a variable, TOKEN is a bearer token for apiHost,
// internet.OnlyHTTP1 and impostor, and LOGIN is basicUser's password for gitHost.
//
// Each value is a random marker (a canary), a hyphen and a number. Programs and servers print only the number, so a marker in any file is a leak.
type vault struct {
	stage          // as the team red sees it
	admin    stage // as the cluster's first key sees it
	canaries canary.Set
	server   *tokenServer
}

func newVault(t *testing.T) vault {
	t.Helper()
	s := stage{in: internet.New(t), image: images.Fetchers}
	s.Cluster = harness.Own(t, "--controls", "1", "--agents", "1", "--agent-cpus", "8", "--warm-count", "1")
	must(t, images.EnsureFetchers(t.Context(), harness.Engine))
	s.Reconfigure(t, "log_level: debug\naudit_log: "+s.auditLog())
	harness.Within(t, time.Minute, "the control node leads", s.LedByOne)
	s.ReconfigureAgents(t, "log_level: debug\n"+s.in.AgentSettings())
	v := vault{stage: s.withNewKey(t, "--team red"), admin: s, canaries: canary.Set{"PASSWORD": canary.New(), "TOKEN": canary.New(), "LOGIN": canary.New()}}
	v.server = serveTokens(t, s.in, v.canaries)
	return v
}

func (s stage) auditLog() string { return filepath.Join(s.Dir, "audit.jsonl") }

// step runs a subtest, at whose start every secret has its value number 1. The subtest fails if a server gets a secret of another host.
func (v vault) step(t *testing.T, name string, test func(*testing.T, vault)) {
	t.Run(name, func(t *testing.T) {
		t.Cleanup(func() {
			if leaks := v.server.takeLeaks(); len(leaks) > 0 {
				t.Errorf("secrets have gone astray:\n%s", strings.Join(leaks, "\n"))
			}
		})
		v.set(t, 1, "PASSWORD", "TOKEN", "LOGIN")
		v.seen()
		test(t, v)
	})
}

// request returns what stores a secret with the value of that number.
func (v vault) request(name string, number int) api.SecretRequest {
	r := api.SecretRequest{Value: fmt.Sprint(v.canaries[name], "-", number)}
	switch name {
	case "TOKEN":
		r.Hosts, r.Header = []string{apiHost, internet.OnlyHTTP1, impostor}, "Authorization: Bearer {}"
	case "LOGIN":
		r.Hosts, r.BasicUser = []string{gitHost}, basicUser
	}
	return r
}

func (v vault) set(t *testing.T, number int, names ...string) {
	t.Helper()
	client := v.Client(t)
	for _, name := range names {
		_, err := client.SetSecret(t.Context(), name, v.request(name, number))
		must(t, err)
	}
}

// withTokens returns a request for a task that has TOKEN and LOGIN, and may reach these hosts.
func withTokens(hosts ...string) api.TaskRequest {
	return api.TaskRequest{Secrets: []string{"TOKEN", "LOGIN"}, AllowHosts: hosts}
}

// openBare opens a sandbox in which nothing is set up for certificates. $API and $WHO are the URLs of apiHost and its /whoami.
func (v vault) openBare(t *testing.T, r api.TaskRequest) box {
	t.Helper()
	r.Image, r.Idle, r.Isolation, r.Lease = v.image, true, isolation, api.Duration(2*time.Minute)
	r.Resources = api.Resources{CPU: 1000, Memory: 1 << 30, Pids: 2000}
	r.Env = append(r.Env, fmt.Sprint("SITE=", v.in.Addr), fmt.Sprint("OTHER=", v.in.OtherAddr), "API=https://"+apiHost, "WHO=https://"+apiHost+"/whoami")
	sandbox, err := v.Client(t).OpenSandbox(t.Context(), r)
	must(t, err)
	return closedAtTheEnd(t, sandbox)
}

func closedAtTheEnd(t *testing.T, sandbox *api.Sandbox) box {
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		must(t, sandbox.Kill(ctx))
	})
	return box{sandbox}
}

func (b box) pauseAndResume(t *testing.T) {
	t.Helper()
	_, err := b.Pause(t.Context())
	must(t, err)
	_, err = b.Resume(t.Context(), 0)
	must(t, err)
}

// awaits waits until a script prints a text. A change of a secret reaches a running task a moment after its call has returned.
func (b box) awaits(t *testing.T, text, script string) {
	t.Helper()
	b.prints(t, text, fmt.Sprintf(`until got=$({ %s; } 2>&1); [[ $got == *%q* || $SECONDS -gt 30 ]]; do sleep 0.01; done; echo "$got"`, script, text))
}

// isRefused checks the code of an error, and that its message has a text.
func isRefused(t *testing.T, err error, code api.Code, text string) {
	t.Helper()
	if problem := new(api.Problem); !errors.As(err, &problem) || problem.Code != code || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want the code %s and %q", err, code, text)
	}
}
