package simulation_test

import (
	"strings"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// team is a cluster in which two keys share the secret TOKEN.
type team struct {
	stored
	admin, leaver, mate *api.Client
}

func withTeam(t *testing.T, f func(team)) {
	t.Helper()
	withStore(t, simulation.Options{Controls: 1, Agents: 1, RealKeys: true}, func(s stored) {
		c := team{stored: s, admin: s.Client.As(simulation.Admin)}
		member := func() *api.Client {
			key := must(c.admin.MakeKey(c.T.Context(), api.KeyRequest{Role: api.RoleRun, Team: "red"}))
			return c.Client.APIAs(c.Leader(), key.ID, key.Secret)
		}
		c.leaver, c.mate = member(), member()
		must(c.mate.SetSecret(c.T.Context(), "TOKEN", api.SecretRequest{Value: "old"}))
		f(c)
	})
}

func (c team) revoke() api.WithheldWork {
	return must(c.admin.RevokeKey(c.T.Context(), c.leaver.KeyID())).Dependents.Withheld
}

func (c team) submit(r api.TaskRequest) string {
	return must(c.leaver.Submit(c.T.Context(), r, api.SubmitOptions{})).ID
}

func (c team) show(id string) *api.Task { return must(c.mate.Get(c.T.Context(), id)) }

func (c team) await(id, state string) {
	c.T.Helper()
	c.Until(time.Minute, "the task is "+state, func() bool { return c.show(id).State == state })
}

func (c team) wantStopped(id, remedy string) {
	c.T.Helper()
	c.await(id, api.StateFinished)
	if got := c.show(id); got.Outcome != api.OutcomeStartFailed || !strings.Contains(got.Reason, remedy) {
		c.T.Errorf("got %s (%s), want a failed start and %q", got.Outcome, got.Reason, remedy)
	}
}

// withheldUses are the ways in which a request can use something that a revoked key's work does not get.
var withheldUses = map[string]func(team, *api.TaskRequest){
	"secret": func(_ team, r *api.TaskRequest) { r.Secrets = []string{"TOKEN"} },
	"token":  func(_ team, r *api.TaskRequest) { r.Identity = []string{"vault=" + audience} },
	"login": func(c team, r *api.TaskRequest) {
		must(c.mate.StoreLogin(c.T.Context(), "registry.test", api.RegistryAuth{Username: "red", Password: "hush"}))
		r.Image = "registry.test/red/app:1"
	},
}

func TestATeamMateContinuesTheBatchOfARevokedKey(t *testing.T) {
	const items = 90 // more than wait in the queue
	for name, isPaused := range map[string]bool{"secret": false, "token": true, "login": false} {
		t.Run(name, func(t *testing.T) {
			withTeam(t, func(c team) {
				ctx, r := c.T.Context(), simulation.Script("sleep", "1s")
				withheldUses[name](c, &r)
				id := must(c.leaver.SubmitBatch(ctx, api.BatchRequest{Task: r}, make([]api.BatchItem, items), "")).ID
				time.Sleep(1500 * time.Millisecond)
				must(c.leaver.UpdateBatch(ctx, id, api.BatchUpdate{Paused: &isPaused}))
				started := len(c.Starts())
				if got := c.revoke(); len(got.Batches) != 1 || got.Batches[0] != id || got.Count() != 1 {
					c.T.Errorf("the revocation lists %+v, want only the batch", got)
				}
				stopped := must(c.mate.Batch(ctx, id, 10*time.Second))
				if stopped.State != api.BatchFinished || len(c.Starts()) != started || stopped.Counts.Succeeded != started {
					c.T.Fatalf("got %+v after %d starts, want an end with the %d items that had started",
						stopped, len(c.Starts()), started)
				}

				retry := must(c.mate.RetryBatch(ctx, id, ""))
				c.Until(time.Minute, "the retry ends", func() bool { return c.Leader().Snapshot().Batch(task.ID(retry.ID)).Finished() })
				if got := must(c.mate.Batch(ctx, retry.ID, 0)); started+got.Counts.Succeeded != items || len(c.Starts()) != items {
					c.T.Errorf("the retry has %+v, and there were %d starts, want each item once", got.Counts, len(c.Starts()))
				}
			})
		})
	}
}

func TestOnlyTasksThatUseSomethingWithheldStopWithTheirKey(t *testing.T) {
	for name, use := range withheldUses {
		t.Run(name, func(t *testing.T) {
			withTeam(t, func(c team) {
				r := simulation.Script("sleep", "5s", ";", "exit", "1")
				r.Resources.CPU = 1000 // so that the others wait
				r.Retry.Program = 1
				use(c, &r)
				retried := c.submit(r)
				c.await(retried, api.StateRunning)
				queued, plain := c.submit(r), c.submit(simulation.Script("print", "hi"))
				if got := c.revoke(); len(got.Tasks) != 2 {
					c.T.Errorf("the revocation lists %+v, want two tasks", got)
				}
				c.wantStopped(queued, "a team-mate can submit it again")
				c.wantStopped(retried, "was revoked")
				c.await(plain, api.StateFinished)
				if got := c.show(plain); got.Outcome != api.OutcomeExited || len(c.Starts()) != 2 {
					c.T.Errorf("got %s (%s) and %d starts, want 2", got.Outcome, got.Reason, len(c.Starts()))
				}
			})
		})
	}
}

func TestTokensOutlastAnExpiryAndARotationButNoRevocation(t *testing.T) {
	withTeam(t, func(c team) {
		ctx, r := c.T.Context(), simulation.Script("sleep", "3h")
		r.Identity, r.Timeouts.Run = []string{"vault=" + audience}, api.Duration(4*time.Hour)
		id := c.submit(r)
		c.await(id, api.StateRunning)
		must(c.admin.RotateKey(ctx, c.leaver.KeyID(), api.KeyRotation{}))
		must(c.admin.UpdateKey(ctx, c.leaver.KeyID(), api.KeyChange{"expires_in": "1m"}))
		time.Sleep(61 * time.Second)
		renew := func(issuer string) string { // A new issuer makes each token due at once.
			must(c.admin.ChangeSettings(ctx, map[string]*string{"identity_issuer": &issuer}))
			time.Sleep(time.Second)
			return c.token(id)
		}
		if first, renewed := c.token(id), renew("https://a.example"); renewed == "" || renewed == first {
			c.T.Error("the token was not renewed after the key's expiry")
		}
		c.revoke()
		time.Sleep(time.Second)
		if c.token(id) != "" || renew("https://b.example") != "" {
			c.T.Error("the task has a token after the revocation")
		}
	})
}

func TestASandboxOfARevokedKeyKeepsItsFilesForAFork(t *testing.T) {
	withTeam(t, func(c team) {
		ctx, r := c.T.Context(), api.TaskRequest{Image: simulation.Script().Image, Idle: true}
		plain := c.submit(r)
		r.Secrets = []string{"TOKEN"}
		paused, moved := c.submit(r), c.submit(r)
		for _, id := range []string{plain, paused, moved} {
			c.await(id, api.StateRunning)
		}
		must(c.leaver.Sandbox(plain).Pause(ctx))
		must(c.leaver.Sandbox(paused).Pause(ctx))
		if got := c.revoke(); len(got.Sandboxes) != 2 {
			c.T.Errorf("the revocation lists %+v, want two sandboxes", got)
		}
		c.AddAgent()
		must(c.admin.Drain(ctx, c.show(moved).Attempts[0].Node, true))
		must(c.admin.Move(ctx, moved))
		c.Until(time.Minute, "the move ends in a pause", func() bool {
			return c.Leader().Snapshot().Task(task.ID(moved)).Paused != nil
		})

		must(c.mate.Sandbox(plain).Resume(ctx, 0))
		for _, id := range []string{paused, moved} {
			if _, err := c.mate.Sandbox(id).Resume(ctx, 0); err == nil || !strings.Contains(err.Error(), "ecsctl fork "+id) {
				c.T.Errorf("a resume: got %v, want a refusal with the remedy", err)
			}
			c.await(must(c.mate.Sandbox(id).Fork(ctx, api.ForkRequest{Count: 1}))[0].ID(), api.StateRunning)
		}
	})
}
