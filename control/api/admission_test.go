package api_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// Every way to submit work must lead through intake.Admission. Add a row for a new one.
func TestEveryProtocolMeetsTheSameCeilingAndIdempotencyCheck(t *testing.T) {
	basic := []string{"Authorization", apitest.Basic("ann", "secret")}
	for name, c := range map[string]struct {
		path, body string
		header     []string
		accepted   int
		// The dashboard derives the key from the whole form, so a changed form is a new request and no conflict.
		isForm bool
	}{
		"API v1":    {"/v1.1/tasks", `{"docker_image":"IMAGE","cmd":["true"]}`, basic, 201, false},
		"API v2":    {"/v2/tasks", `{"image":"IMAGE"}`, basic, 202, false},
		"batch":     {"/v2/batches", `{"task":{"image":"IMAGE"}}` + "\n{}", basic, 202, false},
		"E2B":       {"/v2/sandboxes", `{"templateID":"IMAGE"}`, apitest.E2BKey("ann"), 201, false},
		"dashboard": {"/ui/run", "image=IMAGE&once=KEY", nil, 303, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := apitest.NewE2BWorldWith(t, func(cfg *apitest.Config) { cfg.Tasks = prompt{cfg.Reader.(*apitest.World)} },
				access.Key{ID: "ann", Ceilings: access.Ceilings{Registries: []string{"a.example"}}})
			send := w.Do
			if c.isForm {
				send = w.Browser().Do
				send("POST", "/ui/sign-in", "key=ann&secret=secret")
			}
			submit := func(what, image, key string, status int, says string, total int) {
				t.Helper()
				body := strings.NewReplacer("IMAGE", image, "KEY", key).Replace(c.body)
				a := send("POST", c.path, body, append([]string{api.HeaderIdempotencyKey, key}, c.header...)...)
				stored := len(slices.Collect(w.Snapshot().Newest(0))) + len(slices.Collect(w.Snapshot().Batches()))
				if a.Status != status || !strings.Contains(string(a.Body), says) || stored != total {
					t.Errorf("%s: got %d %s with %d stored, want %d %q with %d", what, a.Status, a.Body, stored, status, says, total)
				}
			}
			const remedy = "ecsctl keys update ann --registries"
			submit("a forbidden image", "b.example/app:1", "k", 403, remedy, 0)
			submit("an allowed image", "a.example/app:1", "k", c.accepted, "", 1)
			submit("the same request", "a.example/app:1", "k", c.accepted, "", 1)
			submit("another key", "a.example/app:1", "l", c.accepted, "", 2)
			total := 2
			if c.isForm {
				total++
				submit("another form", "a.example/app:2", "k", c.accepted, "", total)
			} else {
				submit("another body", "a.example/app:2", "k", 409, "dempotency", total)
			}
			w.SetCeilings("ann", access.Ceilings{Registries: []string{"b.example"}}, access.FieldRegistries)
			submit("the same request under a new ceiling", "a.example/app:1", "k", c.accepted, "", total)
			submit("a new request under a new ceiling", "a.example/app:1", "m", 403, remedy, total)
		})
	}
}

// prompt starts each new task, and ends those of API v1, whose callers wait for that.
type prompt struct{ *apitest.World }

func (p prompt) Submit(ctx context.Context, t *task.Task, quota int) (*task.Task, bool, error) {
	t, existed, err := p.World.Submit(ctx, t, quota)
	if err == nil && !existed {
		if attempt := p.Start(t.ID); t.API == task.V1 {
			p.Finish(attempt, apitest.Exited(0))
		}
	}
	return t, existed, err
}
