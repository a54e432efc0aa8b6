package gce

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/api/cloudresourcemanager/v1"
	"google.golang.org/api/compute/v1"
	"google.golang.org/api/iam/v1"
	"google.golang.org/api/option"
	"google.golang.org/api/storage/v1"

	"ecs/internal/wait"
	gcefake "ecs/test/fake/gce"
	"ecs/test/harness/scale"
)

// TestWholeLife creates a cluster, scales it, loses a machine, upgrades and removes it,
// while requests fail and every command is killed again and again. The instances are
// records with simulated nodes (simulation_test.go). Time is simulated too.
func TestWholeLife(t *testing.T) {
	for seed := range scale.Of[uint64](1, 2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { live(t, seed) })
		})
	}
}

func live(t *testing.T, seed uint64) {
	s := newSimulation(t, seed)
	d, first, second := deployment(t, `, "number_of_nodes": 5, "spot": true`), packages(t, "1.0"), packages(t, "2.0")
	create := func(ctx context.Context, m *Manager, _ Fleet) error {
		_, err := m.Create(ctx, first, false)
		return err
	}
	complete := func(ctx context.Context, m *Manager, f Fleet) error { return m.AwaitNodes(ctx, f) }
	settled := func(ctx context.Context, m *Manager, f Fleet) error { return m.AwaitAgents(ctx, f) }
	resize := func(wanted Scale) {
		t.Helper()
		s.command("scale to "+wanted.String(), d, func(ctx context.Context, m *Manager, _ Fleet) error { return m.SetAgents(ctx, wanted, false) })
		s.command("wait for the agents", d, settled)
	}

	s.command("create", d, create)
	s.command("wait for the cluster", d, complete)
	s.expect(3, 2)

	s.api.SetFull("europe-west1-b", true)
	resize(Scale{Min: 4, Max: 4})
	s.expect(3, 4)
	s.api.SetFull("europe-west1-b", false)
	resize(Scale{Min: 1, Max: 1})
	s.expect(3, 1)
	s.lose(roleAgent)
	s.command("wait for the agents", d, settled)
	s.expect(3, 1)

	resize(Scale{Min: 1, Max: 4})
	s.submit(100)
	s.await("4 agents for the queue", func() bool { return s.count(roleAgent) == 4 })
	s.await("1 agent for the steady light load", func() bool { return s.count(roleAgent) == 1 })

	s.lose(roleControl)
	s.command("create again", d, create)
	s.command("wait for the cluster", d, complete)
	s.expect(3, 1)

	resize(Scale{Min: 2, Max: 2})
	s.running.Go(func() {
		if wait.Sleep(s.ctx, s.between(30, 400)) == nil {
			s.lose(roleControl)
		}
	})
	s.command("upgrade", d, func(ctx context.Context, m *Manager, f Fleet) error { return m.Upgrade(ctx, second, f, false) })
	s.expect(3, 2)
	if templates := s.templates(); len(templates) != 2 {
		t.Errorf("after the upgrade the machines are of the templates %v, want one for each role", templates)
	}

	s.end()
	s.command("remove", d, func(ctx context.Context, m *Manager, _ Fleet) error { return m.Remove(ctx, false) })
	if left := s.api.Leftovers(); len(left) > 0 {
		t.Errorf("remove left %q", left)
	}
}

// process is a running program: its requests, and what ends it.
type process struct {
	api    http.Handler
	ctx    context.Context
	kill   context.CancelFunc
	left   atomic.Int64 // requests until it is killed
	bearer string
}

var errKilled = errors.New("the process was killed")

// spend counts a request. The process is killed after the last one that it has left.
func (p *process) spend() error {
	if p.ctx.Err() != nil {
		return errKilled
	}
	if p.left.Add(-1) <= 0 {
		p.kill()
	}
	return nil
}

// RoundTrip implements http.RoundTripper. A request that kills the process has its effect,
// but the process does not get the answer.
func (p *process) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := p.spend(); err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	r.RequestURI, r.Host = r.URL.RequestURI(), r.URL.Host
	if r.Body == nil {
		r.Body = http.NoBody
	}
	if p.bearer != "" {
		r.Header.Set("Authorization", "Bearer "+p.bearer)
	}
	answer := httptest.NewRecorder()
	p.api.ServeHTTP(answer, r)
	if p.ctx.Err() != nil {
		return nil, errKilled
	}
	return answer.Result(), nil
}

func (p *process) clients(t *testing.T) *Clients {
	t.Helper()
	c := new(Clients)
	var faults [4]error
	at := func(path string) []option.ClientOption {
		return []option.ClientOption{option.WithEndpoint("http://google/" + path), option.WithHTTPClient(&http.Client{Transport: p})}
	}
	c.Compute, faults[0] = compute.NewService(p.ctx, at("compute/v1/")...)
	c.IAM, faults[1] = iam.NewService(p.ctx, at("iam/")...)
	c.Projects, faults[2] = cloudresourcemanager.NewService(p.ctx, at("cloudresourcemanager/")...)
	c.Storage, faults[3] = storage.NewService(p.ctx, at("storage/v1/")...)
	if err := errors.Join(faults[:]...); err != nil {
		t.Fatal(err)
	}
	return c
}

// command runs a command again and again, each time as a new process that is killed after
// one more request than the one before, until it ends by itself.
func (s *simulation) command(name string, d *Deployment, run func(context.Context, *Manager, Fleet) error) {
	s.t.Helper()
	var said []string
	begin := time.Now()
	for requests := 1; ; requests++ {
		p := s.process(requests, "")
		copied := *d
		m := New(p.clients(s.t), &copied, func(line string) { said = append(said, line) })
		err := run(p.ctx, m, &view{s, p, ""})
		killed := p.ctx.Err() != nil
		p.kill()
		if killed && time.Since(begin) > 3*time.Hour {
			s.t.Fatalf("%s has not ended after %d processes and 3 simulated hours\n%s", name, requests, strings.Join(said[max(0, len(said)-20):], "\n"))
		}
		if !killed && err != nil {
			s.t.Fatalf("%s, process %d: %v\n%s", name, requests, err, strings.Join(said, "\n"))
		}
		if !killed {
			s.t.Logf("%s: %d processes, %s", name, requests, time.Since(begin).Round(time.Second))
			return
		}
	}
}

func (s *simulation) process(requests int, bearer string) *process {
	p := &process{api: s.api, bearer: bearer}
	p.left.Store(int64(requests))
	p.ctx, p.kill = context.WithCancel(s.t.Context())
	return p
}

// newSimulation returns an empty project.
func newSimulation(t *testing.T, seed uint64) *simulation {
	t.Helper()
	s := &simulation{t: t, random: rand.New(rand.NewPCG(seed, 2)), nodes: map[string]*simulated{}}
	api, err := gcefake.New(gcefake.Config{Machines: s, Fault: gcefake.RandomFaults(seed, 0.05), AccountDelay: 6,
		OperationTime: 4 * time.Second, Quotas: map[string]float64{"IN_USE_ADDRESSES": 20, "CPUS": 100, "SSD_TOTAL_GB": 1000}})
	if err != nil {
		t.Fatal(err)
	}
	s.api = api
	var stop context.CancelFunc
	s.ctx, stop = context.WithCancel(t.Context())
	s.running.Go(s.live)
	t.Cleanup(func() {
		stop()
		s.running.Wait()
		api.Close()
		for _, violation := range api.Violations() {
			t.Errorf("the API's description forbids: %s", violation)
		}
	})
	return s
}
