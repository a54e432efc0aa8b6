package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/docker/docker/client"

	"ecs/test/chaos/check"
	"ecs/test/chaos/procs"
	"ecs/test/chaos/wallclock"
	"ecs/test/images"
	"ecs/test/simulation/mistake"
)

// options describe a run.
type options struct {
	seed       uint64
	last, most time.Duration
	drill      string
	rounds     int
	only       string
	containers bool
	direct     bool
	docker     bool
	store      bool
	batches    bool
	pauses     bool
	backups    bool
	mistake    string
	keep       bool
	again      bool
	floor      check.Floor
}

func main() { os.Exit(run(os.Args[1:])) }

func run(args []string) int {
	switch {
	case len(args) > 1 && args[0] == agentCommand:
		signals := make(chan os.Signal, 2)
		signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
		return new(processAgent).program().Main(args[1:], os.Stdout, os.Stderr, signals)
	case len(args) == 2 && args[0] == programCommand:
		if err := procs.Run(args[1]); err != nil {
			fmt.Fprintln(os.Stderr, "program:", err)
			return 1
		}
		return 0
	case len(args) == 3 && args[0] == janitorCommand:
		if err := clean(args[1], args[2] == "true"); err != nil {
			fmt.Fprintln(os.Stderr, "janitor:", err)
			return 1
		}
		return 0
	}
	var o options
	flags := flag.NewFlagSet("chaos", flag.ExitOnError)
	flags.Uint64Var(&o.seed, "seed", 0, "`SEED` for faults and workload; 0: a random one, which is printed")
	flags.DurationVar(&o.last, "for", 4*time.Minute, "minimum `DURATION` of the faults")
	flags.DurationVar(&o.most, "most", 6*time.Minute, "maximum `DURATION` of the faults on a slow machine, which needs longer to reach -tasks, -faults, -kinds and -found")
	flags.StringVar(&o.only, "only", "", "cause only the kinds of faults whose name contains one of these `WORDS`, separated by commas")
	flags.StringVar(&o.drill, "drill", "", "repeat and measure one `KIND` of loss: leaders or zones, isolated without a reset of their connections")
	flags.IntVar(&o.rounds, "rounds", 30, "how `often`, with -drill")
	flags.BoolVar(&o.containers, "containers", true, "run a part of the tasks in real containers")
	flags.BoolVar(&o.direct, "direct", false, "give their agents the runtime direct instead of auto, and fail if the engine starts a task")
	flags.BoolVar(&o.docker, "docker", false, "give their agents the runtime docker instead of auto, and no network for tasks")
	flags.BoolVar(&o.store, "store", true, "give the cluster an object store, which fails and hangs, and delete the disks of agents; never with -drill or -mistake")
	flags.BoolVar(&o.batches, "batches", false, "run detached batches of processes instead of single tasks, with a small max_finished, and read their results only at the end")
	flags.BoolVar(&o.pauses, "pauses", false, "pause and resume sandboxes instead of running single tasks, on the agents with containers alone")
	flags.BoolVar(&o.backups, "backups", false,
		"make backups, delete and damage them, fill the object store, and check what doctor and backup test say")
	flags.StringVar(&o.mistake, "mistake", "", "build the programs with a deliberate `MISTAKE` that the checks must find: margin, once, key, token or attempts")
	flags.BoolVar(&o.keep, "keep", false, "keep the directory of the run even if no check fails")
	flags.BoolVar(&o.again, "again", false, "repeat the run with the next seed if only time limits or the minimum amount of work were missed")
	flags.IntVar(&o.floor.Tasks, "tasks", 1000, "minimum `NUMBER` of accepted tasks")
	flags.IntVar(&o.floor.Faults, "faults", 40, "minimum `NUMBER` of faults that had an effect")
	flags.IntVar(&o.floor.Kinds, "kinds", 8, "minimum `NUMBER` of kinds of faults")
	flags.IntVar(&o.floor.Replaced, "replaced", 1, "minimum `NUMBER` of attempts on lost agents whose replacement could be checked")
	flags.IntVar(&o.floor.Snapshots, "snapshots", 1, "minimum `NUMBER` of snapshots that each control node made or received")
	flags.IntVar(&o.floor.Fetches, "fetches", 100, "minimum `NUMBER` of output streams that were read after the faults")
	flags.IntVar(&o.floor.Found, "found", 0, "minimum `NUMBER` of damages that a control node found")
	flags.IntVar(&o.floor.Stored, "stored", 100, "minimum `NUMBER` of results that agents uploaded, with -store")
	flags.IntVar(&o.floor.Copied, "copied", 1, "minimum `NUMBER` of results that agents could not upload and the leader copied, with -store and without -only")
	flags.IntVar(&o.floor.Pulls, "pulls", 2, "minimum `NUMBER` of batches of new images, without -only")
	_ = flags.Parse(args) // it exits on errors
	if err := o.settle(); err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		return 2
	}
	if o.seed == 0 {
		o.seed = rand.Uint64N(1_000_000_000) + 1
		args = append(slices.Clone(args), fmt.Sprint("-seed=", o.seed))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // the reader of its output may go away; the run continues
	err := chaos(ctx, o)
	if o.again && errors.Is(err, errLate) {
		fmt.Printf("chaos: %v; repeating with seed %d, because the machine may have been busy\n", err, o.seed)
		o.seed++
		args = append(args, fmt.Sprint("-seed=", o.seed)) // the last -seed applies
		err = chaos(ctx, o)
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "chaos: %v\nTo repeat it: make chaos CHAOS='%s'\n", err, strings.Join(args, " "))
		return 1
	}
	return 0
}

// mistakes are the deliberate mistakes, each with the rules of which at least one must
// detect it.
var mistakes = map[string][]string{
	"margin": {"S5"}, "once": {"S6"}, "key": {"S8"}, "token": {"S4"}, "attempts": {"S29"},
}

// redirects reports whether clients call ecsctl run.
func (o options) redirects() bool { return !o.batches && !o.pauses && o.drill == "" }

// pullsImages reports whether the run has a registry, and batches of new images.
func (o *options) pullsImages() bool {
	return o.containers && !o.pauses && o.drill == "" && o.mistake == ""
}

// settle checks combinations of options and sets dependent ones.
func (o *options) settle() error {
	if _, known := mistakes[o.mistake]; o.mistake != "" && !known {
		return fmt.Errorf("-mistake %q: want one of %s", o.mistake, strings.Join(slices.Sorted(maps.Keys(mistakes)), ", "))
	}
	kinds := slices.Concat(controlFaults, processFaults, containerFaults)
	if o.store = o.store && o.drill == "" && o.mistake == ""; o.store {
		kinds = append(slices.Concat(kinds, storeFaults), wipeFault)
	}
	if o.backups {
		if !o.store || o.pauses {
			return errors.New("-backups needs the object store and agents for processes: " +
				"leave out -store=false, -pauses, -drill and -mistake")
		}
		kinds = append(slices.Concat(kinds, backupFaults), fullStore)
	}
	if o.direct && o.docker {
		return errors.New("choose either -direct or -docker")
	}
	if o.batches {
		if !o.store || o.direct {
			return errors.New("-batches needs the object store and runs no containers: leave out -store=false, -drill, -mistake and -direct")
		}
		o.containers = false
		o.floor.Replaced, o.floor.Fetches, o.floor.Stored, o.floor.Copied = 0, 0, 0, 0 // these count single tasks
	}
	if o.pauses {
		if !o.store || !o.containers {
			return errors.New("-pauses needs the object store and containers: leave out -store=false, -containers=false, -batches, -drill and -mistake")
		}
		// Such a run has no single tasks, and half as many groups of nodes.
		o.floor = check.Floor{Faults: o.floor.Faults / 2, Kinds: o.floor.Kinds, Snapshots: o.floor.Snapshots, Found: o.floor.Found, Pauses: 20, FailedPauses: 1, Rollbacks: 1}
	}
	if o.only != "" {
		o.floor.Copied = 0
	}
	if o.pullsImages() {
		kinds = slices.Concat(kinds, registryFaults)
	}
	if o.only != "" || !o.pullsImages() {
		o.floor.Pulls = 0
	}
	if len(selected(kinds, o.only)) == 0 {
		return fmt.Errorf("-only %q: no kind of fault has such a name", o.only)
	}
	if o.most > longestRun {
		return fmt.Errorf("-most %s: want at most %s, so that a run is shorter than the jumps of its clocks", o.most, longestRun)
	}
	if o.redirects() {
		o.floor.Redirected = len(redirections)
	}
	if o.mistake != "" {
		o.floor = check.Floor{} // the mistake must be found whatever the amount of work
	}
	if o.drill == "" {
		return nil
	}
	d, known := drills[o.drill]
	if !known || o.rounds < 1 {
		return fmt.Errorf("-drill %q -rounds %d: want one of %s, and at least one round", o.drill, o.rounds, strings.Join(slices.Sorted(maps.Keys(drills)), ", "))
	}
	o.floor = d.floor(o.rounds)
	return nil
}

// errViolated is returned if guarantees were violated; the violations have been printed.
// errLate is returned if only time limits or the minimum amount of work were missed.
var (
	errViolated = errors.New("guarantees were violated")
	errLate     = errors.New("time limits or the minimum amount of work were missed")
)

// brokenPromise returns the error for some violations.
func brokenPromise(violations []check.Violation) error {
	// L1 and L8 are left out, because the task or its result may be lost.
	late := []string{"floor", "L2", "L3", "L4", "L5", "L6", "L9", "L10"}
	switch {
	case len(violations) == 0:
		return nil
	case slices.ContainsFunc(violations, func(v check.Violation) bool { return !slices.Contains(late, v.Rule) }):
		return errViolated
	}
	return errLate
}

func chaos(ctx context.Context, o options) (err error) {
	if os.Geteuid() != 0 {
		return errors.New("network namespaces and the outer fence need root")
	}
	for _, program := range []string{"ip", "ss", "iptables", "nsenter", "mkfs.ext4", "mount"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%w; run: apt-get install -y iproute2 iptables util-linux e2fsprogs mount", err)
		}
	}
	lock, err := onlyRun()
	if err != nil {
		return err
	}
	defer lock.Close()
	dir, err := os.MkdirTemp(runsDir, runPrefix) // short, because paths of sockets are limited
	if err != nil {
		return err
	}
	defer func() {
		if err != nil || o.keep {
			fmt.Printf("the run's logs and files are in %s\n", dir)
			return
		}
		err = os.RemoveAll(dir)
	}()
	bin := filepath.Join(dir, "bin")
	var changed map[string]string
	if o.mistake != "" {
		if changed, err = mistake.Sources(o.mistake); err != nil {
			return err
		}
	}
	programs := []string{"ecs/cmd/ecs-control", "ecs/cmd/ecs-agent", "ecs/cmd/ecs-fence", "ecs/cmd/ecs-helper",
		"ecs/cmd/ecs-init", "ecs/cmd/ecsctl", "ecs/test/chaos"}
	if err := wallclock.Build(ctx, bin, changed, programs...); err != nil {
		return fmt.Errorf("build the daemons: %w", err)
	}
	var engine *client.Client
	if o.containers {
		if engine, err = client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation()); err != nil {
			return err
		}
		defer engine.Close()
		if err := images.Ensure(ctx, engine); err != nil {
			return fmt.Errorf("make the test images (is there an engine? test/scripts/setup/engine.sh up): %w", err)
		}
	}
	if err := sweep(ctx, runPrefix, o.containers); err != nil {
		return fmt.Errorf("remove what an earlier run left: %w", err)
	}
	tag := filepath.Base(dir)[:len(runPrefix)+4] // short, because names of links are limited
	j, err := startJanitor(dir, tag, o.containers, lock)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, j.close(context.WithoutCancel(ctx))) }()
	c, err := newCluster(dir, tag, bin, 200+rand.New(rand.NewPCG(o.seed, 0)).IntN(800), o)
	if err != nil {
		return err
	}
	closeAll := sync.OnceValue(func() error {
		within, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		defer cancel()
		return c.close(within)
	})
	defer func() { err = errors.Join(err, closeAll()) }()
	r := &experiment{options: o, c: c, engine: engine}
	h, err := r.history(ctx, closeAll)
	if h == nil {
		return err
	}
	violations := check.All(h, o.floor)
	r.summary(h)
	for _, v := range violations {
		fmt.Println(v)
	}
	if o.mistake != "" {
		return found(o.mistake, violations, err)
	}
	if err := errors.Join(brokenPromise(violations), err); err != nil {
		return err
	}
	fmt.Println("no guarantee was violated")
	return nil
}

// found returns nil if a rule that the mistake violates was violated. Other errors may be
// a consequence of the mistake: for example, a wrong log can't be replayed.
func found(mistake string, violations []check.Violation, besides error) error {
	for _, v := range violations {
		if slices.Contains(mistakes[mistake], v.Rule) {
			if besides != nil {
				fmt.Println("other errors:", besides)
			}
			fmt.Printf("the mistake %q was found by rule %s\n", mistake, v.Rule)
			return nil
		}
	}
	return errors.Join(fmt.Errorf("the mistake %q was not found: want a violation of %s", mistake, strings.Join(mistakes[mistake], " or ")), besides)
}
