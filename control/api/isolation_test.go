package api_test

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// isolationScene has the key ann of the team ci, the admin root, and an agent that offers gVisor.
type isolationScene struct {
	*apitest.E2BWorld
}

// newIsolationScene returns a scene. With starts, each task runs as soon as it is submitted, which E2B waits for.
func newIsolationScene(t *testing.T, starts bool) isolationScene {
	w := apitest.NewE2BWorldWith(t, func(c *apitest.Config) {
		apitest.KeepingFiles(new(storetest.Memory))(c)
		c.Policy().E2B.SudoUser = true // which this agent cannot offer in gVisor
		if !starts {
			c.Tasks = c.Reader.(*apitest.World)
		}
		var feeding sync.WaitGroup
		batches := c.Batches
		feeding.Go(func() { _ = batches.Feed(t.Context()) })
		t.Cleanup(feeding.Wait)
	}, access.Key{ID: "ann", Team: "ci"}, access.Key{ID: "root", Role: access.Admin})
	w.Apply(state.Found{Cluster: "c"})
	w.TakesCommands()
	agent := *w.Snapshot().Node("a1")
	agent.Attributes = maps.Clone(agent.Attributes)
	agent.Attributes[task.AttributeEgress], agent.Attributes[task.AttributeGVisor] = "true", "true"
	w.Apply(state.Register{Node: agent})
	return isolationScene{w}
}

func (s isolationScene) try(key, request, body string, header ...string) apitest.Answer {
	method, path, _ := strings.Cut(request, " ")
	return s.Do(method, path, body, append(header, "Authorization", apitest.Basic(key, "secret"))...)
}

func (s isolationScene) must(key, request, body string, header ...string) apitest.Answer {
	s.T.Helper()
	a := s.try(key, request, body, header...)
	if a.Status >= http.StatusBadRequest {
		s.T.Fatalf("%s: got %d %s", request, a.Status, a.Body)
	}
	return a
}

func (s isolationScene) requireGVisor() {
	s.must("root", "PATCH /v2/keys/ann", `{"isolation":"gvisor"}`)
}

func (s isolationScene) submit(members string) task.ID {
	return task.ID(s.Task(s.must("ann", "POST /v2/tasks", apitest.BodyV2(members))).ID)
}

// sandbox returns a running sandbox and its path.
func (s isolationScene) sandbox(members string) (task.ID, string) {
	id := s.submit(`"idle":true` + members)
	s.Start(id)
	return id, "/v2/tasks/" + string(id)
}

func (s isolationScene) firstItem(a apitest.Answer) task.ID { return s.Item(s.Batch(a), 0).ID }

func (s isolationScene) newest() task.ID { return slices.Collect(s.Snapshot().Newest(0))[0].ID }

const (
	lessMemory = `"resources":{"memory":"32MiB"}`
	declining  = `"isolation":"default"`
	everyNight = `{"cron":"@daily","task":{"image":"busybox:1",` + declining + `}}`
	oneAtATime = `{"parallel":1,"task":{"image":"busybox:1"}}` + "\n{}\n{}"
)

// waysToAContainer lead to the next attempt of a task, which they return. They call quota at the moment when the quota
// is to be set. MCP, the code interpreter, the dashboard and the trials of schedules submit through these routes.
var waysToAContainer = map[string]func(s isolationScene, quota func()) task.ID{
	"task": func(s isolationScene, quota func()) task.ID {
		quota()
		return s.submit(`"command":["true"]`)
	},
	"sandbox": func(s isolationScene, quota func()) task.ID {
		quota()
		return s.submit(`"idle":true`)
	},
	"API v1.0": func(s isolationScene, quota func()) task.ID {
		quota()
		s.RunsV1()
		s.must("ann", "POST /v1.0/tasks", `{"docker_image":"busybox","tag":"1","cmd":["true"]}`)
		return s.newest()
	},
	"API v1.1": func(s isolationScene, quota func()) task.ID {
		quota()
		s.RunsV1()
		s.must("ann", "POST /v1.1/tasks", apitest.BodyV1(""))
		return s.newest()
	},
	"E2B sandbox": func(s isolationScene, quota func()) task.ID {
		quota()
		made, _ := s.Create("ann", `{}`)
		return made.ID
	},
	"E2B code interpreter": func(s isolationScene, quota func()) task.ID {
		quota()
		made, _ := s.Create("ann", `{"templateID":"code-interpreter-v1"}`)
		return made.ID
	},
	"E2B build": func(s isolationScene, quota func()) task.ID {
		ann := apitest.E2BKey("ann")
		var made struct{ BuildID string }
		if err := json.Unmarshal(s.Want(202, "", "POST", "/v3/templates", `{"name":"a"}`, ann...), &made); err != nil {
			s.T.Fatal(err)
		}
		quota()
		s.Want(202, "", "POST", "/v2/templates/a/builds/"+made.BuildID, `{"fromImage":"app"}`, ann...)
		return s.newest()
	},
	"new key of the team": func(s isolationScene, quota func()) task.ID {
		quota()
		k := apitest.DecodeAs[api.Key](s.T, s.must("root", "POST /v2/keys", `{"role":"admin","team":"ci"}`))
		s.Do(http.MethodPost, "/v2/tasks", apitest.Hello, "Authorization", apitest.Basic(k.ID, k.Secret))
		return s.newest()
	},
	"rotated key": func(s isolationScene, quota func()) task.ID {
		quota()
		k := apitest.DecodeAs[api.Key](s.T, s.must("root", "POST /v2/keys/ann/rotate", `{}`))
		s.Do(http.MethodPost, "/v2/tasks", apitest.Hello, "Authorization", apitest.Basic(k.ID, k.Secret))
		return s.newest()
	},
	"change of another quota": func(s isolationScene, quota func()) task.ID {
		quota()
		s.must("root", "PATCH /v2/keys/ann", `{"max_running":5,"networks":null}`)
		return s.submit(`"command":["true"]`)
	},
	"queued task": func(s isolationScene, quota func()) task.ID {
		defer quota()
		return s.submit(declining + "," + lessMemory)
	},
	"repeated request": func(s isolationScene, quota func()) task.ID {
		s.must("ann", "POST /v2/tasks", apitest.BodyV2(declining), api.HeaderIdempotencyKey, "once")
		quota()
		s.must("ann", "POST /v2/tasks", apitest.BodyV2(declining), api.HeaderIdempotencyKey, "once")
		return s.newest()
	},
	"retry after a loss": func(s isolationScene, quota func()) task.ID {
		attempt := s.Start(s.submit(lessMemory))
		quota()
		s.Apply(state.LoseAttempt{AttemptID: attempt})
		return attempt.Task
	},
	"retry that backs off": func(s isolationScene, quota func()) task.ID {
		id := s.submit(`"retry":{"program":1}`)
		s.Finish(s.Start(id), apitest.Exited(1))
		quota()
		s.Resume(id)
		return id
	},
	"batch": func(s isolationScene, quota func()) task.ID {
		quota()
		return s.firstItem(s.must("ann", "POST /v2/batches", apitest.BatchOf(1)))
	},
	"queued item": func(s isolationScene, quota func()) task.ID {
		defer quota()
		return s.firstItem(s.must("ann", "POST /v2/batches", apitest.BatchOf(1)))
	},
	"item of a paused batch": func(s isolationScene, quota func()) task.ID {
		b := s.Batch(s.must("ann", "POST /v2/batches", apitest.BatchOf(1)))
		id := s.Item(b, 0).ID
		s.must("ann", "POST /v2/batches/"+b.ID+"/update", `{"paused":true}`)
		quota()
		s.must("ann", "POST /v2/batches/"+b.ID+"/update", `{"paused":false}`)
		return id
	},
	"item that is no task yet": func(s isolationScene, quota func()) task.ID {
		b := s.Batch(s.must("ann", "POST /v2/batches", oneAtATime))
		first := s.Start(s.Item(b, 0).ID)
		quota()
		s.Finish(first, apitest.Exited(0))
		return s.Item(b, 1).ID
	},
	"retry of a batch": func(s isolationScene, quota func()) task.ID {
		path := "POST /v2/batches/" + s.Batch(s.must("ann", "POST /v2/batches", apitest.BatchOf(1))).ID
		s.must("ann", path+"/cancel", "")
		quota()
		return s.firstItem(s.must("ann", path+"/retry", ""))
	},
	"earlier schedule": func(s isolationScene, quota func()) task.ID {
		s.must("ann", "PUT /v2/schedules/a", everyNight)
		quota()
		return s.firstItem(s.must("ann", "POST /v2/schedules/a/start", ""))
	},
	"resume": func(s isolationScene, quota func()) task.ID {
		id, path := s.sandbox("," + lessMemory)
		s.must("ann", "POST "+path+"/pause", "")
		quota()
		s.must("ann", "POST "+path+"/resume", "")
		return id
	},
	"fork": func(s isolationScene, quota func()) task.ID {
		_, path := s.sandbox("," + lessMemory)
		quota()
		s.must("ann", "POST "+path+"/fork", `{"count":1}`)
		return s.newest()
	},
	"move by an admin": func(s isolationScene, quota func()) task.ID {
		id, path := s.sandbox("")
		quota()
		s.must("root", "POST /v2/nodes/a1/drain", "")
		s.must("root", "POST "+path+"/move", "")
		s.must("root", "POST /v2/nodes/a1/undrain", "")
		return id
	},
	"committed image": func(s isolationScene, quota func()) task.ID {
		_, path := s.sandbox("")
		quota()
		s.must("ann", "POST "+path+"/commit", `{"name":"ecs.internal/saved:1"}`)
		s.must("ann", "POST /v2/tasks", `{"image":"ecs.internal/saved:1"}`)
		return s.newest()
	},
}

func TestTheQuotaOnIsolationHoldsForEveryContainer(t *testing.T) {
	for name, way := range waysToAContainer {
		t.Run(name, func(t *testing.T) {
			starts := strings.HasPrefix(name, "E2B")
			free := newIsolationScene(t, starts)
			id := way(free, func() {})
			if got := free.Snapshot().Task(id).Spec.Isolation; got != "" {
				t.Errorf("without the quota: got the isolation %q", got)
			}

			s := newIsolationScene(t, starts)
			id = way(s, s.requireGVisor)
			got := s.Snapshot().Task(id)
			if got.Spec.Isolation != task.IsolationGVisor || got.Spec.Resources.Memory < task.MinGVisorMemory {
				t.Errorf("got the isolation %q and %+v, want gVisor and enough for it", got.Spec.Isolation, got.Spec.Resources)
			}
			if got.State == task.Pending {
				s.Start(id)
			}
		})
	}
}

func TestRefusalsNameTheQuotaOnIsolation(t *testing.T) {
	s := newIsolationScene(t, false)
	s.must("ann", "PUT /v2/schedules/small", `{"cron":"@daily","task":`+apitest.BodyV2(lessMemory)+`}`)
	sudo, path := s.sandbox(`,"allow_setuid":true`)
	s.must("ann", "POST "+path+"/pause", "")
	s.requireGVisor()
	for _, c := range []struct{ request, body, says string }{
		{"POST /v2/tasks", apitest.BodyV2(declining), "keys update team:ci --isolation"},
		{"POST /v2/batches", `{"task":` + apitest.BodyV2(declining) + "}\n{}", "leave the isolation out"},
		{"PUT /v2/schedules/a", everyNight, "leave the isolation out"},
		{"POST /v2/tasks", apitest.BodyV2(lessMemory), "at least 64MiB"},
		{"POST /v2/schedules/small/start", "", "at least 64MiB"},
		{"POST /v2/batches", `{"task":` + apitest.BodyV2(`"allow_setuid":true`) + "}\n{}", "allow_setuid"},
		{"POST " + path + "/resume", "", "allow_setuid"},
	} {
		a := s.try("ann", c.request, c.body)
		said := string(a.Body)
		if a.Status < http.StatusBadRequest || !strings.Contains(said, "the quota isolation") || !strings.Contains(said, c.says) {
			t.Errorf("%s %s: got %d %s, want a refusal with %q", c.request, c.body, a.Status, said, c.says)
		}
	}
	s.ProblemSays(s.try("root", "PATCH /v2/keys/ann", `{"max_memory":"32MiB"}`), 400, api.CodeInvalidTask, "64MiB")
	s.ProblemSays(s.try("root", "PATCH /v2/keys/ann", `{`+declining+`}`), 400, api.CodeInvalidTask, "")

	s.must("root", "PATCH /v2/keys/ann", `{"isolation":null}`)
	s.must("ann", "POST "+path+"/resume", "")
	for _, id := range []task.ID{sudo, s.submit(declining)} {
		if got := s.Snapshot().Task(id).Spec.Isolation; got != "" {
			t.Errorf("after the quota was lifted: task %s has the isolation %q", id, got)
		}
	}
}
