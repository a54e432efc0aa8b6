package api_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"net"
	"syscall"
	"testing"
	"time"

	httpapi "ecs/control/api"
	"ecs/control/api/route"
	"ecs/control/auth"
	"ecs/control/codec"
	"ecs/control/limit"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/internal/telemetry/measure"
	"ecs/test/fake/apitest"
)

// instant finishes every task immediately.
type instant struct{ store *state.Store }

func (i instant) Snapshot() *state.Snapshot { return i.store.Snapshot() }

func (instant) Sync(context.Context) error { return nil }

func (instant) CatchUp(context.Context, uint64) error { return nil }

func (instant) Submit(_ context.Context, t *task.Task, _ int) (*task.Task, bool, error) {
	now := time.Now()
	out := []byte("hi\n")
	t.State, t.SubmittedAt, t.FinishedAt = task.Finished, now, now
	t.Attempts = []task.Attempt{{Number: 1, Node: "a1", Zone: "a", Outcome: task.Exited, PlacedAt: now, StartedAt: now, EndedAt: now}}
	t.Result = &task.Result{Outcome: task.Exited, HasExit: true, Node: "a1", Attempt: 1, ImageDigest: fmt.Sprintf("sha256:%064d", 1),
		Stdout: task.Stream{Head: out, Bytes: int64(len(out)), Kept: int64(len(out)), SHA256: sha256.Sum256(out)}}
	t.Timings.Run, t.Timings.LeaderTotal = time.Millisecond, 2*time.Millisecond
	return t, false, nil
}

func (instant) Stop(context.Context, task.ID, string, task.Outcome, string, time.Duration) (*task.Task, error) {
	return nil, codec.NoSuchTask()
}

func (instant) MoveDeadline(context.Context, state.MoveDeadline) (*task.Task, error) {
	return nil, codec.NoSuchTask()
}

// BenchmarkSubmitAndWait measures what a task costs the node that accepts it, without the
// replicated state.
func BenchmarkSubmitAndWait(b *testing.B) { benchmarkSubmit(b, nil, "HTTP/1.1 200 ") }

// BenchmarkRefuse measures what a task costs for which there is no room. Under overload there
// are many more of them than of accepted ones.
func BenchmarkRefuse(b *testing.B) {
	benchmarkSubmit(b, fullQueue(task.CodeQuota), "HTTP/1.1 429 ")
}

// fullQueue refuses every task with its code.
type fullQueue task.Code

func (q fullQueue) Refuse(string, string, int) error {
	return &task.Error{Code: task.Code(q), Message: "there is no room"}
}

func (fullQueue) RetryAfter(string, task.Code) time.Duration { return time.Second }

// benchmarkSubmit uses a connection, a log and metrics as in production.
func benchmarkSubmit(b *testing.B, queue route.Queue, want string) {
	stats := measure.NewMetrics(measure.Control, true).Sink
	log, _ := telemetry.NewLoggerWithRing(io.Discard, slog.LevelInfo, slog.String("node", "c1"))
	backend := instant{state.NewStore(state.Limits{})}
	s := httpapi.NewServer(apitest.NewHandler(apitest.Config{Tasks: backend, Reader: backend, Sealer: apitest.Seals{},
		Services: apitest.Services{Queue: queue, Log: log, Stats: stats}, NewID: func() task.ID { return "01kcsqymwz3x9a7v0e2r5t8b4c" },
		Auth:   auth.NewKeyring(nil, access.Run, (&keysOnly{access.Key{ID: "good", Role: access.Run, Hash: auth.HashSecret("right")}}).record(b)),
		Policy: apitest.PolicyWith(limit.Limits{KeyRate: 1_000_000, AddressRate: 1_000_000, KeyConcurrency: 1000, AddressConcurrency: 1000})}))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- s.Serve(l) }()
	defer func() { s.Close(); <-ended }()
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	defer conn.Close()
	const body = `{"image":"fake:1","command":["echo","hi"],"resources":{"memory":"64MiB"}}`
	request := fmt.Appendf(nil, "POST /v2/tasks?wait=60s HTTP/1.1\r\nHost: 127.0.0.1:8448\r\nUser-Agent: Go-http-client/1.1\r\nContent-Length: %d\r\nAuthorization: %s\r\nContent-Type: application/json\r\nAccept-Encoding: gzip\r\n\r\n%s",
		len(body), apitest.Basic("good", "right"), body)
	answer := make([]byte, 16<<10)
	ask := func() { // as little work as possible, because the client is not measured
		if _, err := conn.Write(request); err != nil {
			b.Fatal(err)
		}
		n := 0
		for n == 0 || !bytes.HasSuffix(answer[:n], []byte("}\n")) && !bytes.HasSuffix(answer[:n], []byte("\r\n0\r\n\r\n")) {
			more, err := conn.Read(answer[n:])
			if err != nil {
				b.Fatalf("got %s, %v", answer[:n], err)
			}
			n += more
		}
		if !bytes.HasPrefix(answer, []byte(want)) {
			b.Fatalf("got %s", answer[:n])
		}
	}
	ask() // the first check of the secret is slower
	b.ReportAllocs()
	began := used(b)
	for b.Loop() {
		ask()
	}
	b.ReportMetric(float64(used(b)-began)/float64(b.N), "cpu-ns/op")
}

// used returns the CPU time of this process.
func used(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
