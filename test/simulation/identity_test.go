package simulation_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/harness/tokens"
	"ecs/test/simulation"
)

const audience = "https://vault.example"

// identityBox starts a sandbox with the token vault, which outlasts the faults of these tests.
func (c stored) identityBox() string {
	c.T.Helper()
	return c.idleBox(api.TaskRequest{
		Identity: []string{"vault=" + audience},
		Lease:    api.Duration(5 * time.Minute),
		Timeouts: api.Timeouts{Total: api.Duration(12 * time.Hour)},
	}).ID()
}

// token returns the token that a container of a task has now, or "".
func (c stored) token(id string) string {
	for _, a := range c.Agents {
		for _, run := range a.Engine().History() {
			if files := a.Engine().Identity(run.AttemptID); run.AttemptID.Task == task.ID(id) && len(files) > 0 {
				return files["vault"]
			}
		}
	}
	return ""
}

// published returns the issuer and the keys that a verifier would fetch now.
func (c stored) published() *api.Identity {
	c.T.Helper()
	described, err := c.Client.As("user").Identity(c.T.Context(), "")
	c.must(err)
	return described
}

func (c stored) verify(trusted *api.Identity, token string) (tokens.Claims, error) {
	return tokens.Verify(c.T.Context(), trusted, audience, token)
}

func (c stored) rotateSigningKey(steps ...string) {
	c.T.Helper()
	for _, step := range steps {
		_, err := c.Client.As(simulation.Admin).RotateSigningKey(c.T.Context(), step)
		c.must(err)
	}
	time.Sleep(time.Second)
}

func TestATokenIsRenewedThroughFaults(t *testing.T) {
	withStore(t, simulation.Options{Controls: 3, Agents: 1}, func(c stored) {
		id, trusted := c.identityBox(), c.published()
		seen := map[string]bool{}
		faults := map[int]func(){
			35: func() { leader := c.Leader(); leader.Crash(); leader.Restart() },
			40: func() { c.Kill(c.Agents[0]); c.Agents[0].Revive() },
			// The container cannot be written to when its token is due.
			70: func() { c.Agents[0].Engine().SetDown(errors.New("down")) },
			73: func() { c.Agents[0].Engine().SetDown(nil) },
		}
		for minute := range 80 {
			if fault := faults[minute]; fault != nil {
				fault()
			}
			claims, err := c.verify(trusted, c.token(id))
			left := time.Until(claims.Expiry)
			if err != nil || left < 25*time.Minute || claims.Expiry.Sub(claims.IssuedAt) > time.Hour {
				c.T.Fatalf("minute %d: got %+v with %s left, and %v", minute, claims, left, err)
			}
			if claims.Task != id || claims.Attempt != 1 || claims.Subject != trusted.Subject {
				c.T.Fatalf("got %+v, want the first attempt of %s and the subject %s", claims, id, trusted.Subject)
			}
			seen[claims.ID] = true
			time.Sleep(time.Minute)
		}
		// There is the first token, one after each fault, and two that time has renewed.
		if len(seen) != 5 {
			c.T.Errorf("the task has had %d tokens, want 5", len(seen))
		}
	})
}

func TestARotationOfTheSigningKeyHasNoOutage(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		id := c.identityBox()
		want := func(valid bool, trusted *api.Identity, token, what string) {
			c.T.Helper()
			if _, err := c.verify(trusted, token); (err == nil) != valid {
				c.T.Errorf("%s: got %v, want valid=%v", what, err, valid)
			}
		}
		before, old := c.published(), c.token(id)
		c.rotateSigningKey(api.RotationBegin, api.RotationBegin)
		want(true, before, c.token(c.identityBox()), "a new task's token before the keys are uploaded")
		uploaded := c.published()

		c.rotateSigningKey(api.RotationFinish)
		want(false, before, c.token(id), "the running task's token with only the old key")
		want(true, uploaded, c.token(id), "the running task's token with the uploaded keys")
		want(true, c.published(), old, "a copy of the old token")

		c.rotateSigningKey(api.RotationRevoke)
		want(false, c.published(), old, "the old token after the revocation")
		want(true, c.published(), c.token(id), "the running task's token after the revocation")

		c.rotateSigningKey(api.RotationBegin, api.RotationFinish)
		time.Sleep(time.Hour)
		if keys := c.published().Keys; len(keys) != 1 {
			c.T.Errorf("an hour after a rotation, got %+v, want only the key that signs", keys)
		}
	})
}

func TestARunningTaskFollowsTheIssuerAndTheQuota(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1, RealKeys: true}, func(c stored) {
		ctx, admin := c.T.Context(), c.Client.As(simulation.Admin)
		key, err := admin.MakeKey(ctx, api.KeyRequest{Role: api.RoleRun, Team: "red"})
		c.must(err)
		red := c.Client.APIAs(c.Leader(), key.ID, key.Secret)
		req := simulation.Script("sleep", "1h")
		req.Identity, req.Timeouts.Run = []string{"vault=" + audience}, api.Duration(2*time.Hour)
		req.Resources.CPU = 1000 // so that the second one waits
		submit := func() (*api.Task, error) { return red.Submit(ctx, req, api.SubmitOptions{}) }
		running, err := submit()
		c.must(err)
		c.Until(time.Minute, "the task has a token", func() bool { return c.token(running.ID) != "" })
		queued, err := submit()
		c.must(err)

		_, err = admin.ChangeSettings(ctx, map[string]*string{"identity_issuer": new("https://ecs.example/")})
		c.must(err)
		time.Sleep(time.Second)
		trusted, err := red.Identity(ctx, "")
		c.must(err)
		claims, err := c.verify(trusted, c.token(running.ID))
		if err != nil || trusted.Issuer != "https://ecs.example" || !strings.HasSuffix(claims.Subject, "/team/red") {
			c.T.Errorf("got %+v from %s and %v, want the team's token from the new issuer", claims, trusted.Issuer, err)
		}

		for _, audiences := range [][]string{{}, {audience}, {"other"}} {
			_, err = admin.UpdateKey(ctx, key.ID, api.KeyChange{"audiences": audiences})
			c.must(err)
			time.Sleep(time.Second)
			if has, want := c.token(running.ID) != "", len(audiences) > 0 && audiences[0] == audience; has != want {
				c.T.Errorf("with the audiences %q, the running task has a token: %v", audiences, has)
			}
		}
		if _, err := submit(); err == nil || !strings.Contains(err.Error(), "--audiences") {
			c.T.Errorf("a new task: got %v, want a refusal", err)
		}
		_, err = red.Cancel(ctx, running.ID)
		c.must(err)
		time.Sleep(time.Minute)
		got, err := red.Get(ctx, queued.ID)
		if c.must(err); got.Outcome != api.OutcomeStartFailed || !strings.Contains(got.Reason, "quota audiences") {
			c.T.Errorf("the queued task: got %s (%s), want a failure that names the quota", got.Outcome, got.Reason)
		}
	})
}

func TestARestoreGivesTokensOnlyToAttemptsThatItHasPlaced(t *testing.T) {
	withStore(t, simulation.Options{Controls: 1, Agents: 1}, func(c stored) {
		id, retired := c.identityBox(), c.published()
		backup := c.Leader().Backup()
		c.rotateSigningKey(api.RotationBegin, api.RotationFinish, api.RotationRevoke)
		before, starts := c.token(id), c.Starts()

		c.restoreAfter(0, backup)
		time.Sleep(40 * time.Minute)
		c.wantKept(starts, map[string]string{"box": id})
		if c.token(id) != before {
			c.T.Error("the restored cluster has given a token to an attempt that an agent has claimed")
		}
		c.pauseAndResume(id)
		if claims, err := c.verify(c.published(), c.token(id)); err != nil || claims.Attempt != 2 {
			c.T.Errorf("after a resume, got %+v and %v, want a token for the second attempt", claims, err)
		}
		if keys := c.published().Keys; len(keys) != 1 || keys[0].JWK == retired.Keys[0].JWK {
			c.T.Errorf("got %+v, want one key that is not the retired one", keys)
		}
	})
}

func TestARecoveryFromALaggingNodeRevivesNoRetiredSigningKey(t *testing.T) {
	withStore(t, simulation.Options{Controls: 3, Agents: 1}, func(c stored) {
		retired := c.published().Keys[0].JWK
		survivor := c.Controls[0]
		if survivor == c.Leader() {
			survivor = c.Controls[1]
		}
		survivor.Crash()
		time.Sleep(time.Minute)
		c.rotateSigningKey(api.RotationBegin, api.RotationFinish, api.RotationRevoke)

		c.Recover(survivor)
		time.Sleep(time.Minute)
		if c.published().Keys[0].JWK == retired {
			c.T.Error("the revoked key signs again")
		}
	})
}

func TestANodeThatIsCutOffStopsPublishingARevokedKey(t *testing.T) {
	withStore(t, simulation.Options{Controls: 3, Agents: 1}, func(c stored) {
		revoked := c.published().Keys[0].JWK
		lone := c.Controls[0]
		if lone == c.Leader() {
			lone = c.Controls[1]
		}
		for _, other := range c.Controls {
			if other != lone {
				c.Net.Cut(lone.Name(), other.Name())
			}
		}
		time.Sleep(time.Minute)
		leader := c.Client.APIAs(c.Leader(), simulation.Admin, simulation.Secret)
		for _, step := range []string{api.RotationBegin, api.RotationFinish, api.RotationRevoke} {
			_, err := leader.RotateSigningKey(c.T.Context(), step)
			c.must(err)
		}
		time.Sleep(2 * time.Hour)

		var published api.JWKS
		status, _ := c.Client.Do(c.T.Context(), lone, "GET", api.JWKSPath, "", nil, &published)
		if slices.Contains(published.Keys, revoked) {
			c.T.Errorf("two hours after the revocation, got the status %d and the revoked key", status)
		}
	})
}
