package main

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"ecs/ops/devcluster"
	"ecs/proto/api"
	"ecs/test/bench/load/attack"
)

// visitor is a client with a valid key, with its own limits, on one connection.
type visitor struct {
	key, other *api.Key // other has the default limits
	request    []byte
	conn       *connection
}

func newVisitor(ctx context.Context, status *devcluster.Status) (*visitor, error) {
	client, err := status.Client()
	if err != nil {
		return nil, err
	}
	none := 0
	key, err := client.MakeKey(ctx, api.KeyRequest{Name: "visitor", Role: api.RoleRun, Rate: &none, Concurrency: &none})
	if err != nil {
		return nil, fmt.Errorf("create a key: %w", err)
	}
	other, err := client.MakeKey(ctx, api.KeyRequest{Name: "other", Role: api.RoleRun})
	if err != nil {
		return nil, fmt.Errorf("create a key: %w", err)
	}
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", strings.TrimPrefix(status.Endpoints[0], "http://"))
	if err != nil {
		return nil, err
	}
	return &visitor{key: key, other: other, conn: &connection{conn, bufio.NewReader(conn)},
		request: fmt.Appendf(nil, validKeyRequest, base64.StdEncoding.EncodeToString([]byte(key.ID+":"+key.Secret)))}, nil
}

// visitEvery is the interval of a visitor's requests.
const visitEvery = 5 * time.Millisecond

// times sends a number of requests and returns how long each answer took in milliseconds,
// sorted.
func (v *visitor) times(ctx context.Context, count int) ([]float64, error) {
	took := make([]float64, count)
	pace := time.NewTicker(visitEvery)
	defer pace.Stop()
	for i := range took {
		select {
		case <-pace.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if err := v.conn.SetDeadline(time.Now().Add(answerWithin)); err != nil {
			return nil, err
		}
		began := time.Now()
		resp, body, err := v.conn.exchange(v.request)
		if err != nil {
			return nil, fmt.Errorf("request %d with a valid key: %w", i, err)
		}
		if resp.StatusCode != http.StatusOK {
			return nil, fmt.Errorf("request %d with a valid key: got %d %s", i, resp.StatusCode, body)
		}
		took[i] = millis(began)
	}
	slices.Sort(took)
	return took, nil
}

// under alternates between quiet and attacked rounds. The first and the last are quiet.
func (v *visitor) under(ctx context.Context, p planned, o options, node devcluster.Node) (siege, error) {
	s := siege{Name: p.name}
	var quiet, attacked []float64
	before, err := v.times(ctx, o.attackRequests)
	if err != nil {
		return s, err
	}
	for round := range o.attackRounds {
		meanwhile, err := v.attacked(ctx, p.from(round), o, node, &s)
		if err != nil {
			return s, err
		}
		after, err := v.times(ctx, o.attackRequests)
		if err != nil {
			return s, err
		}
		around := slices.Sorted(slices.Values(slices.Concat(before, after)))
		s.Ratios = append(s.Ratios, at(meanwhile, 0.99)/at(around, 0.99))
		quiet, attacked = append(quiet, before...), append(attacked, meanwhile...)
		before = after
	}
	quiet = append(quiet, before...)
	s.Quiet, s.Attacked = spreadOf(quiet), spreadOf(attacked)
	s.Ratio = s.Attacked.P99 / s.Quiet.P99
	return s, nil
}

// leastOfRate is the part of the planned rate that the attack must reach in every round.
// It may be slower, because it runs with the lowest priority.
const leastOfRate = 0.9

// attacked measures one round during an attack, and returns when all traces of the attack
// are gone.
func (v *visitor) attacked(ctx context.Context, cfg attack.Config, o options, node devcluster.Node, s *siege) ([]float64, error) {
	pid := node.PID
	open := openFiles(pid)
	attacker, err := startAttack(ctx, cfg)
	if err != nil {
		return nil, err
	}
	of := attacker.cmd.Process.Pid
	profiled := make(chan error, 1)
	go func() { profiled <- o.profileAttack(ctx, s.Name, node) }()
	cpu, theirs, began := cpuSeconds(pid), cpuSeconds(of), time.Now()
	times, err := v.times(ctx, o.attackRequests)
	took := time.Since(began).Seconds()
	s.CPUPercent, s.StrangersPercent = 100*(cpuSeconds(pid)-cpu)/took, 100*(cpuSeconds(of)-theirs)/took
	done, ended := attacker.end()
	if err := errors.Join(err, ended, <-profiled); err != nil {
		return nil, err
	}
	s.Status, s.Held = done.Status, done.Held
	s.PerSecond = float64(done.Sent) / done.Seconds
	if cfg.Kind == attack.Hold {
		s.PerSecond = float64(done.Opened) / done.Seconds
	} else if s.PerSecond < leastOfRate*float64(cfg.Rate) {
		return nil, fmt.Errorf("%s: only %.0f per second were sent, so the result is not meaningful: the machine is too slow or too busy", s.Name, s.PerSecond)
	}
	return times, settle(ctx, pid, open)
}

// profileAttack records a CPU profile of the node, if requested.
func (o options) profileAttack(ctx context.Context, name string, node devcluster.Node) error {
	if o.profiles == "" {
		return nil
	}
	if err := os.MkdirAll(o.profiles, 0o755); err != nil {
		return err
	}
	return download(ctx, node.Debug+"profile?seconds=3", filepath.Join(o.profiles, name+".profile"))
}

const (
	// settleWithin is longer than a node keeps connections without a complete request.
	settleWithin = 45 * time.Second
	// ownFiles is how many files it may have opened for other reasons.
	ownFiles = 8
)

// settle waits until a process has hardly more open files than before. Otherwise its work
// for closed connections would be measured in a quiet round.
func settle(ctx context.Context, pid, open int) error {
	ctx, cancel := context.WithTimeout(ctx, settleWithin)
	defer cancel()
	look := time.NewTicker(20 * time.Millisecond)
	defer look.Stop()
	for openFiles(pid) > open+ownFiles {
		select {
		case <-look.C:
		case <-ctx.Done():
			return fmt.Errorf("wait until the node has closed the connections of an attack: %d files are open, want %d: %w", openFiles(pid), open, ctx.Err())
		}
	}
	return nil
}

func openFiles(pid int) int {
	all, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid)) // a process that has ended has none
	return len(all)
}

// attacker is the process of an attack.
type attacker struct {
	cmd *exec.Cmd
	out *bufio.Reader
}

// startAttack returns once the attack has started. In reality attackers have their own
// machines. So the attack runs with the lowest priority, the report shows its rate, and
// the kernel's work for its packets is included in the result for the service.
func startAttack(ctx context.Context, cfg attack.Config) (*attacker, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(cfg)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, "chrt", "--idle", "0", self, attackCommand, string(text))
	cmd.Stderr = os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the attack: %w", err)
	}
	s := &attacker{cmd: cmd, out: bufio.NewReader(out)}
	if _, err := s.out.ReadString('\n'); err != nil {
		_, ended := s.end()
		return nil, errors.Join(fmt.Errorf("wait for the start of the attack: %w", err), ended)
	}
	return s, nil
}

// end ends the attack and returns its result.
func (s *attacker) end() (done attack.Done, err error) {
	_ = s.cmd.Process.Signal(syscall.SIGTERM) // if this fails it has ended already
	told := json.NewDecoder(s.out).Decode(&done)
	return done, errors.Join(told, s.cmd.Wait())
}

// runAttack is the main function of that process.
func runAttack(ctx context.Context, text string) error {
	var cfg attack.Config
	if err := json.Unmarshal([]byte(text), &cfg); err != nil {
		return err
	}
	done, err := attack.Run(ctx, cfg, func() { fmt.Println("under way") })
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(done)
}

type connection struct {
	net.Conn
	reader *bufio.Reader
}

// exchange sends a request and reads its answer.
func (c *connection) exchange(request []byte) (resp *http.Response, body []byte, err error) {
	if _, err := c.Write(request); err != nil {
		return nil, nil, err
	}
	if resp, err = http.ReadResponse(c.reader, nil); err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	return resp, body, err
}
