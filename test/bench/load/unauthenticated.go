package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/auth"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/ops/devcluster"
	wire "ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/test/bench/load/attack"
)

// attackCommand, as the first argument, makes this program the attacker. It is a separate
// process with the lowest priority, so that its own CPU time does not distort the result
// for the service.
const attackCommand = "attack"

// unauthenticated is the effect of unauthenticated clients on others: the latency of a small request
// with a valid key, without other requests and during each attack.
type unauthenticated struct {
	// Remembered is how long it takes to check a key and secret that were valid before,
	// in microseconds, with 1,000 stored keys.
	Remembered checked `json:"remembered_us"`
	// Requests is the number of requests with a valid key in one round.
	Requests int     `json:"requests"`
	Attacks  []siege `json:"attacks"`
}

type checked struct {
	P50 float64 `json:"p50"`
	P99 float64 `json:"p99"`
}

// siege is the result of one attack, in rounds that alternate with quiet ones.
type siege struct {
	Name string `json:"name"`
	// Quiet and Attacked cover all rounds; Ratio is the ratio of their p99. Ratios
	// compares each attacked round with the quiet ones before and after it.
	Quiet    spread    `json:"quiet"`
	Attacked spread    `json:"attacked"`
	Ratio    float64   `json:"p99_ratio"`
	Ratios   []float64 `json:"p99_ratios"`
	// PerSecond is the number of wrong secrets or new connections per second. CPUPercent
	// is the CPU usage of the control node in percent of a core, StrangersPercent that of
	// the attack.
	PerSecond        float64        `json:"per_second"`
	CPUPercent       float64        `json:"cpu_percent"`
	StrangersPercent float64        `json:"strangers_cpu_percent"`
	Held             int64          `json:"held"`             // connections at the end of the last round
	Status           map[string]int `json:"status,omitempty"` // status codes in the last round
}

type spread struct {
	P50 float64 `json:"p50_ms"`
	P99 float64 `json:"p99_ms"`
}

// spreadOf sorts times and returns their median and p99.
func spreadOf(times []float64) spread {
	slices.Sort(times)
	return spread{at(times, 0.5), at(times, 0.99)}
}

// distributedSources is the number of source addresses of a distributed attack.
const distributedSources = 250

// validKeyRequest is the measured request. Apart from authentication it does nothing.
const validKeyRequest = "GET /v1.1/_noop HTTP/1.1\r\nHost: ecs\r\nAuthorization: Basic %s\r\n\r\n"

// measureUnauthenticated measures one control node with the limits of a deployment. It has no TLS, because
// package attack writes to bare sockets so that it takes little of the machine's CPU time.
func measureUnauthenticated(ctx context.Context, o options) (*unauthenticated, error) {
	dir, err := os.MkdirTemp("", "ecs-bench-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	status, err := devcluster.Up(ctx, devcluster.Options{Dir: filepath.Join(dir, "dev"), Controls: 1, Agents: devcluster.NoAgents,
		HTTPPort: o.port + 200, Binaries: o.bin, Limits: true, Debug: o.profiles != ""})
	if err != nil {
		return nil, err
	}
	defer func() {
		if err := devcluster.Down(context.WithoutCancel(ctx), status.Dir); err != nil {
			warn("end the control node: %v", err)
		}
	}()
	d := &unauthenticated{Requests: o.attackRequests}
	if d.Remembered, err = measureRemembered(); err != nil {
		return nil, err
	}
	visitor, err := newVisitor(ctx, status)
	if err != nil {
		return nil, err
	}
	defer visitor.conn.Close()
	if _, err := visitor.times(ctx, o.attackRequests); err != nil { // for warming up
		return nil, err
	}
	for _, s := range sieges(status.Nodes[0].HTTP, visitor) {
		if !o.attacks.MatchString(s.name) {
			continue
		}
		measured, err := visitor.under(ctx, s, o, status.Nodes[0])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.name, err)
		}
		d.Attacks = append(d.Attacks, measured)
		fmt.Fprintf(os.Stderr, "bench: %s: p99 ratios %.2f\n", s.name, measured.Ratios)
	}
	return d, nil
}

// planned is an attack to measure.
type planned struct {
	name string
	attack.Config
	many bool // from many addresses
}

// sieges returns the attacks. The p99 with a valid key must stay below twice its quiet
// value in each.
func sieges(endpoint string, v *visitor) []planned {
	addr := strings.TrimPrefix(endpoint, "http://")
	basic := func(key *wire.Key, secret string) string {
		return base64.StdEncoding.EncodeToString([]byte(key.ID + ":" + secret))
	}
	guess := "POST /v2/tasks HTTP/1.1\r\nHost: ecs\r\nAuthorization: Basic " + basic(v.key, "wrong") +
		"\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{}"
	return []planned{
		{name: "1,000 wrong secrets a second, one address", Config: attack.Config{Kind: attack.Guess, Addr: addr, Request: guess, Connections: 20, Rate: 1000}},
		{name: "1,000 wrong secrets a second, 250 addresses", Config: attack.Config{Kind: attack.Guess, Addr: addr, Request: guess, Connections: 1500, Rate: 1000}, many: true},
		{name: "2,000 half-open connections, a byte a second each", Config: attack.Config{Kind: attack.Hold, Addr: addr, Connections: 2000, Rate: 400,
			Request: "GET /v1.1/_noop HTTP/1.1\r\nHost: ecs\r\nX-Slow: "}, many: true},
		{name: "2,000 bodies of a byte a second, one key", Config: attack.Config{Kind: attack.Hold, Addr: addr, Connections: 2000, Rate: 400,
			Request: "POST /v1.1/tasks HTTP/1.1\r\nHost: ecs\r\nAuthorization: Basic " + basic(v.other, v.other.Secret) + "\r\nContent-Length: 5000\r\n\r\n{"}, many: true},
	}
}

// from returns the attack with different addresses in each round, because those of the
// last round have used up their wrong guesses.
func (p planned) from(round int) attack.Config {
	c := p.Config
	if !p.many {
		c.From = []string{fmt.Sprintf("127.0.1.%d", round+1)}
		return c
	}
	for i := range distributedSources {
		c.From = append(c.From, fmt.Sprintf("127.0.%d.%d", round+2, i+1))
	}
	return c
}

// rememberedKeys is the number of stored keys while the check of a known key is measured.
const (
	rememberedKeys = 1000
	rememberedAsks = 100_000
)

// still is a replicated state that does not change.
type still struct{ *state.Store }

func (still) Sync(context.Context) error { return nil }
func (still) CaughtUp() bool             { return true }

func measureRemembered() (checked, error) {
	hash := auth.HashSecret("right")
	store := state.NewStore(state.Limits{})
	for i := range rememberedKeys {
		entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(
			state.PutKey{Key: access.Key{ID: fmt.Sprintf("key%04d", i), Role: access.Run, Hash: hash}}, time.Now())}})
		if err != nil {
			return checked{}, err
		}
		if _, err := store.Apply(uint64(i+1), entry); err != nil {
			return checked{}, err
		}
	}
	ring := auth.NewKeyring(nil, access.Run, still{store})
	if _, err := ring.Authenticate(context.Background(), auth.Attempt{Key: "key0500", Secret: "right", From: "127.0.0.1"}); err != nil {
		return checked{}, err
	}
	took := make([]float64, rememberedAsks)
	for i := range took {
		began := time.Now()
		_, ok := ring.Remembered("key0500", "right")
		took[i] = float64(time.Since(began).Nanoseconds()) / 1000
		if !ok {
			return checked{}, fmt.Errorf("a valid key is not remembered")
		}
	}
	slices.Sort(took)
	return checked{at(took, 0.5), at(took, 0.99)}, nil
}

func (d *unauthenticated) print(w *strings.Builder) {
	fmt.Fprintf(w, "a request with a valid key, quiet and under attack; milliseconds, rounds of %d\n\n", d.Requests)
	t := newTable(w, "", "quiet p50", "p99", "attacked p50", "p99", "p99 ratio", "a second", "CPU %", "theirs")
	for _, s := range d.Attacks {
		t.row("%s\t%.3f\t%.3f\t%.3f\t%.3f\t%.2f\t%.0f\t%.0f\t%.0f", s.Name, s.Quiet.P50, s.Quiet.P99, s.Attacked.P50, s.Attacked.P99, s.Ratio, s.PerSecond, s.CPUPercent, s.StrangersPercent)
	}
	t.end()
	fmt.Fprintf(w, "check of a known key: %.1f microseconds at p50, %.1f at p99\n\n", d.Remembered.P50, d.Remembered.P99)
}
