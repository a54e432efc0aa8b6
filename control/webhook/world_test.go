package webhook

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/control/webhook/target"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
	"ecs/internal/telemetry/measure"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/test/simulation/memnet"
)

// world is a leader with a real state machine, and receivers on a network in memory.
type world struct {
	*state.Store
	t      *testing.T
	box    *seal.Box
	sender *Sender
	paused bool
	log    bytes.Buffer // read it only after synctest.Wait

	mu       sync.Mutex
	tasks    int
	removals int
}

// bubble runs f while a Sender leads. receive answers for all hosts.
func bubble(t *testing.T, receive http.HandlerFunc, f func(w *world), changes ...func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New(1)
		listener, err := network.Host("receiver").Listen(80)
		if err != nil {
			t.Fatal(err)
		}
		w := &world{Store: state.NewStore(state.Limits{}), t: t}
		if w.box, err = seal.NewBox(make([]byte, seal.KeySize)); err != nil {
			t.Fatal(err)
		}
		cfg := Config{State: w, Seal: w.box, Log: slog.New(slog.NewTextHandler(&w.log, &slog.HandlerOptions{Level: slog.LevelDebug})), Metrics: measure.Discard(),
			Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return network.Host("leader").Dial(ctx, "tcp", "receiver:80")
			}}
		for _, change := range changes {
			change(w)
		}
		w.sender = New(cfg)
		server := &http.Server{Handler: receive}
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = server.Serve(listener) })
		running.Go(func() { _ = w.sender.Lead(ctx, target.Guard{}, w.paused) })
		defer running.Wait()
		defer server.Close()
		defer cancel()
		f(w)
	})
}

func (w *world) Propose(_ context.Context, cmd state.Command, _ string) (state.Outcome, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.removals++
	w.apply(cmd)
	return state.Outcome{}, nil
}

func (w *world) apply(commands ...state.Command) {
	var entry ecsv1.Entry
	for _, c := range commands {
		entry.Commands = append(entry.Commands, state.ToWire(c, time.Now()))
	}
	b, err := proto.Marshal(&entry)
	if err == nil {
		_, err = w.Apply(w.Snapshot().Index()+1, b)
	}
	if err != nil {
		w.t.Error(err)
	}
}

func targetOf(t *testing.T, url string) *target.Target {
	t.Helper()
	u, err := target.ParseURL(url)
	if err != nil {
		t.Fatal(err)
	}
	return &target.Target{URL: u, Key: make([]byte, 24)}
}

// end ends a new task with a webhook, and returns its id.
func (w *world) end(owner, url string) string {
	sealed, err := targetOf(w.t, url).Seal(w.box.Seal, owner)
	if err != nil {
		w.t.Fatal(err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tasks++
	id := task.ID(fmt.Sprint("t", w.tasks))
	w.apply(state.Submit{Task: &task.Task{ID: id, Owner: owner, Webhook: sealed, Spec: task.Spec{Network: task.NetworkNone}}}, state.Stop{Task: id, Outcome: task.Cancelled})
	return string(id)
}

// removeAll removes the waiting deliveries of an owner, as DELETE /v2/webhooks does.
func (w *world) removeAll(owner string) {
	var remove state.RemoveDeliveries
	for d := range w.Snapshot().DeliveriesOf(owner, state.DeliveryID{}) {
		remove.IDs = append(remove.IDs, d.DeliveryID)
	}
	w.apply(remove)
}

// after lets time pass, and returns how many deliveries wait then.
func (w *world) after(d time.Duration) int {
	time.Sleep(d)
	synctest.Wait()
	return w.Snapshot().DeliveryCount()
}

// calls records the times of calls by their host.
type calls struct {
	mu     sync.Mutex
	byHost map[string][]time.Time
}

func (c *calls) add(r *http.Request) (count int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byHost == nil {
		c.byHost = make(map[string][]time.Time)
	}
	c.byHost[r.Host] = append(c.byHost[r.Host], time.Now())
	return len(c.byHost[r.Host])
}

func (c *calls) of(host string) []time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byHost[host]
}
