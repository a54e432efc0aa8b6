package main

import (
	"context"
	_ "embed" // for the Python client
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/client"

	"ecs/proto/api"
	"ecs/test/harness/internet"
	"ecs/test/harness/programs"
	"ecs/test/images"
)

//go:embed headers_client.py
var headersClient string

// mostHeaderTime is the target for a request with an added header, relative to one without.
const mostHeaderTime = 2

// Both names belong to the same server, which answers "ok" if exactly the requests for securedHost have the token.
const (
	securedHost = "api." + internet.Site
	securedURL  = "https://" + securedHost + "/ok"
	plainURL    = "https://www." + internet.Site + "/ok"
	benchToken  = "0123456789abcdef0123456789abcdef01234567"
)

// warmupRequests is how many requests to each URL are not counted. The first of them opens the connection.
const warmupRequests = 20

// headerResults is the result of the part headers.
type headerResults struct {
	Runtime  string      `json:"runtime"`
	Requests []headerRow `json:"requests_p50_ms"`
	// Handshakes is how many per second the task has completed that makes them without end.
	Handshakes float64 `json:"handshakes_per_second"`
	// AgentCores is the processor time that the agent has used meanwhile, per second.
	AgentCores float64        `json:"agent_cores"`
	Neighbours []neighbourRow `json:"neighbours_ms"`
}

// headerRow has the time of one client's request on an open connection.
type headerRow struct {
	Name    string  `json:"name"`
	Rounds  int     `json:"rounds"`
	Without float64 `json:"without"`
	With    float64 `json:"with"`
}

// neighbourRow has the time of one action of a task, while another task is quiet and while it makes handshakes.
type neighbourRow struct {
	Name     string  `json:"name"`
	Rounds   int     `json:"rounds"`
	Quiet    float64 `json:"quiet_p50"`
	Loud     float64 `json:"loud_p50"`
	QuietP90 float64 `json:"quiet_p90"`
	LoudP90  float64 `json:"loud_p90"`
}

// timedClient is a program that gets the URLs which follow its command, and prints "BODY VERSION SECONDS" for each.
type timedClient struct {
	name, version string
	command       []string
}

var (
	curlCommand     = []string{"curl", "-sS", "-w", ` %{http_version} %{time_total}\n`}
	goClient        = timedClient{"Go, HTTP/1.1", "1.1", []string{"/requests", "http1"}}
	goWithHandshake = timedClient{"Go, new connections", "1.1", []string{"/requests", "new"}}
	timedClients    = []timedClient{
		{"Python, HTTP/1.1", "1.1", []string{"python3", "-c", headersClient}},
		{"curl, HTTP/1.1", "1.1", slices.Concat(curlCommand, []string{"--http1.1"})},
		{"curl, HTTP/2", "2", slices.Concat(curlCommand, []string{"--http2"})},
		goClient,
		{"Go, HTTP/2", "2", []string{"/requests", "http2"}},
	}
)

// time requests the URLs in turn, and returns the milliseconds of each round by URL.
func (c timedClient) time(ctx context.Context, box *api.Sandbox, rounds int, urls ...string) ([][]float64, error) {
	all := slices.Repeat(urls, warmupRequests+rounds)
	got, err := box.Run(ctx, api.ExecRequest{Command: slices.Concat(c.command, all)})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.name, err)
	}
	lines := strings.Split(strings.TrimSpace(got.Stdout.Data), "\n")
	if len(lines) != len(all) {
		return nil, fmt.Errorf("%s: got %d lines, want %d: %.200s%.200s", c.name, len(lines), len(all), got.Stdout.Data, got.Stderr.Data)
	}
	took := make([][]float64, len(urls))
	for i, line := range lines {
		seconds, err := strconv.ParseFloat(strings.TrimPrefix(line, "ok "+c.version+" "), 64)
		if err != nil {
			return nil, fmt.Errorf("%s: %s: got %q, want ok with HTTP/%s", c.name, all[i], line, c.version)
		}
		if i/len(urls) >= warmupRequests {
			took[i%len(urls)] = append(took[i%len(urls)], 1000*seconds)
		}
	}
	return took, nil
}

// headerBench is a cluster whose tasks reach the server.
type headerBench struct {
	*cluster
	in       *internet.Internet
	requests []byte // the program test/images/requests
}

// measureHeaders measures what an added header costs a request, and what one task's handshakes cost other tasks.
func measureHeaders(ctx context.Context, o options, engine *client.Client) (*headerResults, error) {
	if err := images.EnsureWeb(ctx, engine); err != nil {
		return nil, err
	}
	requests, err := compileRequests(ctx)
	if err != nil {
		return nil, err
	}
	in, err := internet.Start()
	if err != nil {
		return nil, err
	}
	defer in.Close()
	in.Mux.HandleFunc("/ok", func(w http.ResponseWriter, r *http.Request) {
		if (r.Host == securedHost) == (r.Header.Get("Authorization") == "Bearer "+benchToken) {
			fmt.Fprint(w, "ok")
		}
	})
	found := &headerResults{}
	return found, withCluster(ctx, engine, o.installation(), func(c *cluster) (err error) {
		if found.Runtime, err = c.runtime(ctx); err != nil {
			return err
		}
		if err := c.use(ctx, in, o.bin); err != nil {
			return err
		}
		b := headerBench{c, in, requests}
		if err := found.measureRequests(ctx, o, b); err != nil {
			return err
		}
		return found.measureNeighbours(ctx, o, b)
	})
}

func compileRequests(ctx context.Context) ([]byte, error) {
	dir, err := os.MkdirTemp("", "ecs-bench-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if err := programs.Install(ctx, dir, "ecs/test/images/requests"); err != nil {
		return nil, err
	}
	return os.ReadFile(filepath.Join(dir, "requests"))
}

// member is a key of a team that has stored the token, with a sandbox that uses it. The sandbox ends with the cluster.
type member struct {
	key *api.Key
	box *api.Sandbox
}

func (b headerBench) join(ctx context.Context, team string) (m member, err error) {
	if m.key, err = b.api.MakeKey(ctx, api.KeyRequest{Role: "run", Team: team}); err != nil {
		return m, err
	}
	own, err := api.New(b.Endpoints, m.key.ID, m.key.Secret, api.WithRoots(b.Roots()))
	if err != nil {
		return m, err
	}
	if _, err := own.SetSecret(ctx, "TOKEN", api.SecretRequest{Value: benchToken, Hosts: []string{securedHost}, Header: "Authorization: Bearer {}"}); err != nil {
		return m, err
	}
	m.box, err = own.OpenSandbox(ctx, api.TaskRequest{Image: images.Web, Idle: true, Secrets: []string{"TOKEN"}, AllowHosts: []string{"*." + internet.Site},
		Resources: api.Resources{CPU: 100, CPULimit: 1000}})
	if err != nil {
		return m, err
	}
	if err := m.box.WriteFile(ctx, "/requests", b.requests); err != nil {
		return m, err
	}
	return m, expectHi(ctx, m.box, "sh", "-c", "chmod +x /requests && echo hi")
}

// measureRequests lets each client alternate between both hosts, so that both have the same conditions.
func (h *headerResults) measureRequests(ctx context.Context, o options, b headerBench) error {
	m, err := b.join(ctx, "first")
	if err != nil {
		return err
	}
	const roundsInARun = 250 // its URLs have to fit into one command
	for _, c := range timedClients {
		var without, with []float64
		for range max(1, o.rounds/7) {
			b.in.Connections.Take()
			took, err := c.time(ctx, m.box, roundsInARun, plainURL, securedURL)
			if err != nil {
				return err
			}
			if opened := len(b.in.Connections.Take()); opened > 2 {
				return fmt.Errorf("%s: the server got %d connections, want one for each host", c.name, opened)
			}
			without, with = append(without, took[0]...), append(with, took[1]...)
		}
		slices.Sort(without)
		slices.Sort(with)
		h.Requests = append(h.Requests, headerRow{Name: c.name, Rounds: len(with), Without: at(without, 0.5), With: at(with, 0.5)})
	}
	return nil
}

// action is something that a task does beside the one that makes handshakes. It returns the milliseconds of several rounds.
type action struct {
	name string
	time func(context.Context) ([]float64, error)
}

func (b headerBench) actions(whose string, m member, rounds int) []action {
	requests := func(c timedClient, rounds int) func(context.Context) ([]float64, error) {
		return func(ctx context.Context) ([]float64, error) {
			took, err := c.time(ctx, m.box, rounds, securedURL)
			return slices.Concat(took...), err
		}
	}
	starts := func(ctx context.Context) (took []float64, _ error) {
		status := *b.Status
		status.Key, status.Secret = m.key.ID, m.key.Secret
		calls := newCaller(&status, b.leader.endpoints, `{"image":"`+images.Busybox+`","command":["echo","hi"],"secrets":["TOKEN"],"allow_hosts":["`+securedHost+`"]}`)
		defer calls.close()
		for range 1 + rounds { // the first one opens the connection
			ms, err := calls.way("", nil).once(ctx)
			if err != nil {
				return nil, err
			}
			took = append(took, ms)
		}
		return took[1:], nil
	}
	return []action{{whose + ": request", requests(goClient, 50*rounds)}, {whose + ": request on a new connection", requests(goWithHandshake, 5*rounds)}, {whose + ": start", starts}}
}

// measureNeighbours alternates between quiet and loud periods.
func (h *headerResults) measureNeighbours(ctx context.Context, o options, b headerBench) error {
	var members []member
	for _, team := range []string{"first", "first", "second"} {
		m, err := b.join(ctx, team)
		if err != nil {
			return err
		}
		members = append(members, m)
	}
	rounds := max(1, o.rounds/o.repeats/2)
	actions := slices.Concat(b.actions("same team", members[1], rounds), b.actions("other team", members[2], rounds))
	quiet, loud := make([][]float64, len(actions)), make([][]float64, len(actions))
	timeAll := func(into [][]float64) error {
		for i, a := range actions {
			took, err := a.time(ctx)
			if err != nil {
				return fmt.Errorf("%s: %w", a.name, err)
			}
			into[i] = append(into[i], took...)
		}
		return nil
	}
	agent := 0
	for _, n := range b.Nodes {
		if n.Role == "agent" {
			agent = n.PID
		}
	}
	for range o.repeats {
		if err := timeAll(quiet); err != nil {
			return err
		}
		began, used := time.Now(), cpuSeconds(agent)
		rate, err := duringHandshakes(ctx, members[0].box, o.warmup, func() error { return timeAll(loud) })
		if err != nil {
			return fmt.Errorf("during handshakes: %w", err)
		}
		h.Handshakes += rate / float64(o.repeats)
		h.AgentCores += (cpuSeconds(agent) - used) / time.Since(began).Seconds() / float64(o.repeats)
	}
	for i, a := range actions {
		slices.Sort(quiet[i])
		slices.Sort(loud[i])
		h.Neighbours = append(h.Neighbours, neighbourRow{Name: a.name, Rounds: len(loud[i]),
			Quiet: at(quiet[i], 0.5), Loud: at(loud[i], 0.5), QuietP90: at(quiet[i], 0.9), LoudP90: at(loud[i], 0.9)})
	}
	return nil
}

// duringHandshakes calls do when a sandbox has made handshakes for the time warmup, and returns how many it made per second.
func duringHandshakes(ctx context.Context, box *api.Sandbox, warmup time.Duration, do func() error) (float64, error) {
	started, err := box.Start(ctx, api.ExecRequest{Command: []string{"/requests", "handshakes", securedHost}})
	if err != nil {
		return 0, err
	}
	if err := pause(ctx, warmup); err != nil {
		return 0, err
	}
	if err := do(); err != nil {
		return 0, err
	}
	if err := box.Signal(ctx, started.Name, "TERM"); err != nil {
		return 0, err
	}
	ended, err := box.Wait(ctx, started.Name)
	if err != nil {
		return 0, err
	}
	rate, err := strconv.ParseFloat(strings.TrimSpace(ended.Stdout.Data), 64)
	if err != nil || rate == 0 {
		return 0, fmt.Errorf("no handshake has succeeded: %s%s", ended.Stdout.Data, ended.Stderr.Data)
	}
	return rate, nil
}

func (h *headerResults) print(w *strings.Builder) {
	fmt.Fprintf(w, "a request on an open connection, without and with an added header (%s)\n\n", h.Runtime)
	t := newTable(w, "client", "rounds", "without p50 ms", "with p50 ms", "ratio", "at most")
	for _, r := range h.Requests {
		t.row("%s\t%d\t%.3f\t%.3f\t%.2f\t%d", r.Name, r.Rounds, r.Without, r.With, r.With/r.Without, mostHeaderTime)
	}
	t.end()
	fmt.Fprintf(w, "a task with an added header, beside one that makes handshakes without end (%.0f per second; the agent uses %.2f cores)\n\n", h.Handshakes, h.AgentCores)
	t = newTable(w, "", "rounds", "quiet p50 ms", "loud p50 ms", "ratio", "quiet p90 ms", "loud p90 ms", "ratio")
	for _, r := range h.Neighbours {
		t.row("%s\t%d\t%.3f\t%.3f\t%.2f\t%.3f\t%.3f\t%.2f", r.Name, r.Rounds, r.Quiet, r.Loud, r.Loud/r.Quiet, r.QuietP90, r.LoudP90, r.LoudP90/r.QuietP90)
	}
	t.end()
}
