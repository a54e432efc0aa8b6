package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/docker/client"

	"ecs/ops/package/shipped"
	"ecs/test/harness/internet"
	"ecs/test/harness/leftovers"
	"ecs/test/images"
)

// soakCommand runs a mix of tasks with and without warm containers for a long time, and
// looks for leaks.
const soakCommand = "soak"

const (
	soakParts = 10 // in each of them some tasks must use warm containers
	// soakMark fails if an earlier program has used the same root file system.
	soakMark = "test ! -e /marker || exit 9; echo used >/marker; "
)

// soak is one run.
type soak struct {
	cluster  *cluster
	tasks    int
	span     time.Duration
	parallel int
	odd      int
	direct   bool
	network  string
	internet *internet.Internet // nil without a network

	began time.Time
	next  atomic.Int64
	mu    sync.Mutex
	hits  [soakParts]int
	whys  map[string]int
}

func runSoak(ctx context.Context, args []string) error {
	s := &soak{whys: map[string]int{}}
	f := flag.NewFlagSet(soakCommand, flag.ExitOnError)
	bin := f.String("bin", "bin", "`DIRECTORY` of the built binaries")
	port := f.Int("port", 18548, "first `PORT` for the cluster")
	f.IntVar(&s.tasks, "tasks", 20_000, "total `NUMBER` of tasks")
	f.IntVar(&s.odd, "odd", 6, "every `N`th task has a different shape")
	mode := f.String("runtime", shipped.Runtime, "`RUNTIME` of the agents: docker, direct, or auto, which is direct for root")
	f.StringVar(&s.network, "network", "none", "`NETWORK` of the tasks: none, egress or hosts; with a network, each fetches a file from a server on this machine")
	f.DurationVar(&s.span, "span", time.Hour, "`DURATION` of the run, if the machine is fast enough")
	f.IntVar(&s.parallel, "parallel", 4, "maximum `NUMBER` of concurrent tasks")
	_ = f.Parse(args) // it exits on errors
	if s.tasks < 10*soakParts || s.span <= 0 || s.parallel < 1 {
		return fmt.Errorf("-tasks %d -span %s -parallel %d: want at least %d tasks, a duration and a concurrency of 1", s.tasks, s.span, s.parallel, 10*soakParts)
	}
	if !slices.Contains([]string{"none", "egress", "hosts"}, s.network) {
		return fmt.Errorf("-network %s: want none, egress or hosts", s.network)
	}
	s.direct = *mode == "direct" || *mode == "auto" && os.Geteuid() == 0
	where, err := filepath.Abs(*bin)
	if err != nil {
		return err
	}
	engine, err := client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation())
	if err != nil {
		return err
	}
	defer engine.Close()
	if err := images.Ensure(ctx, engine); err != nil {
		return fmt.Errorf("make the images: %w", err)
	}
	dir, err := os.MkdirTemp("", "ecs-soak-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if s.network != "none" {
		if s.internet, err = internet.Start(); err != nil {
			return err
		}
		defer s.internet.Close()
		s.internet.Mux.HandleFunc("/hi", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "hi") })
	}
	settings := options{port: *port, bin: where}.withAgents(3, *mode, warmEach)
	settings.Debug = true
	s.cluster, err = up(ctx, dir, engine, settings)
	if err != nil {
		return err
	}
	if s.internet != nil {
		err = s.cluster.use(ctx, s.internet, where)
	}
	if err == nil && s.network == "hosts" {
		err = s.runWithLists(ctx)
	} else if err == nil {
		err = s.run(ctx)
	}
	s.cluster.down(ctx)
	warm, others, lookErr := s.cluster.look(context.WithoutCancel(ctx))
	if left := len(warm) + others; left > 0 {
		err = errors.Join(err, fmt.Errorf("%d containers are left of the cluster", left))
	}
	if err == nil && s.direct {
		err = s.cluster.leftovers(ctx)
	}
	return errors.Join(err, lookErr)
}

// program returns the shell command of the tasks and the member of their request that gives them a network.
func (s *soak) program() (command, network string) {
	command = soakMark
	if s.direct { // the agent would leave a task that it can't start to the engine
		command += leftovers.InsideDirect + " || { echo started by the engine >&2; exit 8; }; "
	}
	switch s.network {
	case "egress":
		return command + "wget -q -O - http://" + s.internet.Addr.String() + "/hi", withEgress
	case "hosts":
		return command + useList, withList
	}
	return command + "echo hi", `"network":"none"`
}

// run runs the tasks and compares the processes after a tenth of them with the processes
// at the end.
func (s *soak) run(ctx context.Context) error {
	s.began = time.Now()
	if err := s.until(ctx, s.tasks/soakParts); err != nil {
		return err
	}
	before, err := s.settled(ctx)
	if err != nil {
		return err
	}
	if err := s.until(ctx, s.tasks); err != nil {
		return err
	}
	after, err := s.settled(ctx)
	if err != nil {
		return err
	}
	fmt.Printf("%d tasks in %s; warm containers: %v, by tenths of the run %v\n\n", s.tasks, time.Since(s.began).Round(time.Second), s.whys, s.hits)
	fmt.Print(printProcesses(before, after))
	var faults []error
	for part, hits := range s.hits {
		if hits == 0 {
			faults = append(faults, fmt.Errorf("part %d of %d: no task used a warm container", part+1, soakParts))
		}
	}
	for i := range after {
		faults = append(faults, after[i].grown(before[i], s.tasks-s.tasks/soakParts))
	}
	return errors.Join(faults...)
}

// until runs tasks up to a total of end, evenly distributed over the span.
func (s *soak) until(ctx context.Context, end int) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var all sync.WaitGroup
	failed := make([]error, s.parallel)
	for i := range s.parallel {
		all.Go(func() {
			for failed[i] == nil {
				n := int(s.next.Add(1)) - 1
				if n >= end {
					s.next.Add(-1)
					return
				}
				due := s.began.Add(s.span * time.Duration(n) / time.Duration(s.tasks))
				if failed[i] = pause(ctx, time.Until(due)); failed[i] == nil {
					failed[i] = s.one(ctx, n)
				}
			}
			cancel() // the others can stop
		})
	}
	all.Wait()
	return errors.Join(failed...)
}

// one runs the nth task. Every s.odd-th has a different memory limit, so that no warm
// container fits.
func (s *soak) one(ctx context.Context, n int) error {
	memory := 32 << 10
	if s.odd > 0 && (n+1)%s.odd == 0 {
		memory += 1 + n%50_000
	}
	command, network := s.program()
	body := fmt.Sprintf(`{"image":%q,"command":["sh","-c",%q],%s,"resources":{"cpu":0.1,"memory":"%dKiB"}}`, images.Busybox, command, network, memory)
	at := s.cluster.Endpoints[n%len(s.cluster.Endpoints)]
	c := newCaller(s.cluster.Status, []string{at}, body)
	defer c.close()
	a, err := c.ask(ctx)
	if err != nil {
		return fmt.Errorf("task %d: %w", n, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.whys[a.Warm]++
	if a.Warm == "hit" {
		s.hits[n*soakParts/s.tasks]++
	}
	return nil
}

// process is the resources of one process.
type process struct {
	name        string
	control     bool
	residentMiB float64
	files       int
	goroutines  int // for control nodes
}

// settled measures the processes once only warm containers are left.
func (s *soak) settled(ctx context.Context) ([]process, error) {
	_, err := s.cluster.tidy(ctx, 0)
	if s.direct {
		err = errors.Join(err, s.cluster.leftovers(ctx))
	}
	if err != nil {
		return nil, err
	}
	var all []process
	for _, n := range s.cluster.Nodes {
		p := process{name: "ecs-" + n.Role + " " + n.Name, control: n.Role == "control", residentMiB: residentMiB(n.PID)}
		files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.PID))
		if err != nil {
			return nil, fmt.Errorf("%s has ended: %w", p.name, err)
		}
		p.files = len(files)
		if n.Debug != "" {
			if p.goroutines, err = goroutines(ctx, n.Debug); err != nil {
				return nil, err
			}
		}
		all = append(all, p)
	}
	return all, nil
}

// goroutines returns the number of goroutines of a process that serves Go's profiles.
func goroutines(ctx context.Context, debug string) (n int, err error) {
	file := filepath.Join(os.TempDir(), fmt.Sprintf("ecs-soak-%d.goroutines", os.Getpid()))
	defer os.Remove(file)
	if err := download(ctx, debug+"goroutine?debug=1", file); err != nil {
		return 0, fmt.Errorf("count goroutines: %w", err)
	}
	return int(field(file, "goroutine profile: total %f")), nil
}

// heldKiB is the memory that a control node may use for a finished task, including
// garbage that is not collected yet: about 3 KiB are live.
const heldKiB = 8

// grown returns an error if a process has grown by more than the load explains: caches
// and the newest log entries fill up, a file and some goroutines come and go, and control
// nodes store the tasks that have finished in the meantime.
func (p process) grown(before process, ended int) error {
	most := 1.5*before.residentMiB + 32
	if p.control {
		most += float64(ended) * heldKiB / 1024
	}
	if p.residentMiB > most || p.files > before.files+24 || p.goroutines > before.goroutines+64 {
		return fmt.Errorf("%s has grown from %+v to %+v", p.name, before, p)
	}
	return nil
}

func printProcesses(before, after []process) string {
	w := &strings.Builder{}
	t := newTable(w, "after a tenth, and at the end", "resident MiB", "", "files", "", "goroutines", "")
	for i, b := range before {
		a := after[i]
		t.row("%s\t%.1f\t%.1f\t%d\t%d\t%d\t%d", a.name, b.residentMiB, a.residentMiB, b.files, a.files, b.goroutines, a.goroutines)
	}
	t.end()
	return w.String()
}
