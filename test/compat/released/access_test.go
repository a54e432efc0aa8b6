//go:build full

package released

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"

	"ecs/proto/api"
	"ecs/test/fake/issuer"
	"ecs/test/harness/tokens"
	"ecs/test/images"
)

// checkKeyLifetimes uses the contexts of keys that were rotated, that expire, or that have the newer roles and quotas.
func (c *revived) checkKeyLifetimes(t *testing.T) {
	t.Helper()
	c.checkCommands(t, []command{
		{"--context rotated tasks ls --json", false, "["},
		{"--context overlapping tasks ls --json", false, "["},
		{"--context replaced tasks ls", true, "secret"},
		{"--context expiring tasks ls --json", false, "["},
		{"--context expired tasks ls", true, "expired"},
		{"--context reader tasks ls --json", false, "team-running"},
		{"--context reader run -d " + images.Demo + " true", true, "role read"},
		{"--context confined run -d --identity other=other.internal " + images.Demo + " true", true, "other.internal"},
		{"--context confined run -d --gpus 1 " + images.Demo + " true", true, "GPU"},
		{"keys ls --json", false, `"gvisor"`},
	})
}

// checkAccessRules logs in under the recorded rules, with the issuer at the address that the script record uses.
func (c *revived) checkAccessRules(ctx context.Context, t *testing.T) {
	t.Helper()
	company := issuer.StartAt(t, "127.0.0.2:8611")
	maria := company.TokenOf("maria@example.com")
	got, err := c.client.LogIn(ctx, api.CredentialRequest{Token: maria})
	want := c.from.task(t, "logged-in").SubmittedBy
	if err != nil || got.Key != want || got.Team != "research" {
		t.Errorf("got the credential %+v, want the key %s that the release gave this person: %v", got, want, err)
	}
	job := company.TokenOf("job", issuer.Claims{"aud": "builds", "email": nil, "groups": []string{"builders"}})
	got, err = c.client.LogIn(ctx, api.CredentialRequest{Token: job})
	if err != nil || got.Team != "ci" || got.Person != "id of job" {
		t.Errorf("got the credential %+v, want one of the team ci for the token's subject: %v", got, err)
	}
	_, err = c.client.LogIn(ctx, api.CredentialRequest{Token: company.TokenOf("blocked@example.com")})
	p, ok := errors.AsType[*api.Problem](err)
	if !ok || p.Status != http.StatusForbidden || !strings.Contains(p.Detail, "blocked") {
		t.Errorf("got %v for a blocked person, want a refusal", err)
	}
	// The saved credential has expired, so ecsctl must renew it from the source in the release's context.
	t.Setenv("ID_TOKEN", maria)
	c.checkCommands(t, []command{{"--context maria tasks ls --json", false, "logged-in"}})
}

// checkIdentity verifies a new token as a service would that has a copy of the release's public keys.
func (c *revived) checkIdentity(ctx context.Context, t *testing.T) {
	t.Helper()
	trusted := answerOf[api.Identity](t, c.from, "/v2/identity")
	trusted.Keys = slices.DeleteFunc(trusted.Keys, func(k api.SigningKey) bool { return k.State != api.KeySigning })
	request := api.TaskRequest{Image: images.Demo, Command: []string{"cat", api.IdentityDir + "/vault"},
		Identity: []string{"vault=vault.internal"}}
	task, err := c.client.Submit(ctx, request, api.SubmitOptions{})
	must(t, "submit a task with an identity", err)
	task, err = c.client.Wait(ctx, task.ID)
	if err != nil || task.Stdout == nil {
		t.Fatalf("got the task %v, want its token: %v", asJSON(t, task), err)
	}
	claims, err := tokens.Verify(ctx, &trusted, "vault.internal", task.Stdout.Data)
	if err != nil || claims.Subject != trusted.Subject {
		t.Errorf("got the claims %+v, want the subject %s: %v", claims, trusted.Subject, err)
	}
}
