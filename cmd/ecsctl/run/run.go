// Package run is `ecsctl run` and `ecsctl attach`: it turns flags into a request for a task, and
// connects the task with the streams, the terminal and the signals of this process.
package run

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/cmd/ecsctl/pack"
	"ecs/cmd/ecsctl/results"
	"ecs/cmd/ecsctl/tasks"
	"ecs/proto/api"
)

// runFlags are the values of the flags of `run`.
type runFlags struct {
	interactive, tty, detach   bool
	variables                  variableFlags
	image                      imageFlags
	files                      []string
	followLinks                bool
	found                      *pack.Files // of files
	local                      *pack.Files // found, if the files are sent after the request
	outputs                    []string
	fetch                      []results.Copy // of outputs
	user, workdir, entrypoint  string
	memory, maxOutput, cpus    string
	shm, disk                  string
	pids                       int64
	ulimits                    []string
	network, key               string
	labels, zones, capAdd      []string
	constraints                []string
	isolation                  string
	retry, retryProgram        int
	priority                   int
	retryOn                    []int
	backoff                    time.Duration
	timeout, queue, pullWithin time.Duration
	total, lease, grace        time.Duration
	stopSignal                 string
	atMostOnce                 bool
	name                       string
	rm                         bool
	volumes, ports, gpus       []string // of docker run; refused with what to use instead
}

const runName = "run"

func Command(e *cli.Env) *cobra.Command {
	f := new(runFlags)
	c := &cobra.Command{
		Use:   runName + " [flags] IMAGE [COMMAND [ARGUMENT...]]",
		Short: "Run a command in a new container and exit with its status",
		Long: `Run a command in a new container on a node of the cluster, show its output as it
appears, and exit with its status.

Ctrl-C cancels the task, as closing the terminal does. The program then gets its stop
signal, as at a time limit, and is killed after --stop-timeout. A second Ctrl-C kills
it at once, a third exits without waiting for that. With -it all keys, also Ctrl-C, are
sent to the program; Ctrl-P Ctrl-Q detaches, and the task continues. A task with -i
runs at most once unless --retry or --retry-program is set, because input that was sent
to a lost attempt can't be sent again.

A program may run for 5 minutes unless --timeout allows more. The record of the task and
its output are kept for 24 hours after its end.

With --file and --output, a directory's content goes into the destination. A file gets the
destination's name, or goes into it if that is a directory or ends with /. Times, modes,
empty directories and links are kept, and a source that is itself a link is followed.
Files of --file belong to the program's user. Up to 64 regular files with some 200 KiB
travel in the request. Others are sent once the task has a node, and again to each further
attempt; that time does not count for --timeout. With --detach the command first sends them.

An attempt that the cluster lost is repeated at once on another node (--retry). A
program that failed is run again only with --retry-program, after a pause that
doubles each time (--backoff); --retry-on limits this to some exit codes. The output
of all attempts is shown, and that of the last one is kept.

Exit statuses of ecsctl itself: 124 a time limit ended the task, 125 the service
could not run it, or the program succeeded but its output or files did not all arrive,
126 the command can't be executed, 127 the command does not exist, 130 cancelled,
137 out of memory.`,
		Example: `  ecsctl run alpine:3 echo hello
  ecsctl run --network egress -e URL=https://example.com curlimages/curl:8.9.1 sh -c 'curl -s $URL'
  ecsctl run -it --timeout 1h alpine:3 sh
  tar c src | ecsctl run -i alpine:3 tar tv
  ecsctl run --file ./job.py:/job.py python:3.13-slim python /job.py
  ecsctl run --output /out:./results alpine:3 sh -c 'mkdir /out; date >/out/now'
  ecsctl run --timeout 1h --cpus 2 --memory 4GiB --detach my/batch:7`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cli.Exit(cli.ExitService, errors.New("an image is required (see: ecsctl run --help)"))
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error {
			request, err := f.request(args, c.Flags().Changed)
			if err = errors.Join(err, f.variables.addTo(&request, e), f.image.addTo(c.Context(), &request, e)); err != nil {
				return cli.Exit(cli.ExitService, err)
			}
			if _, ok := terminal(e); f.tty && !f.detach && !ok {
				return cli.Exit(cli.ExitService, errNoTerminal)
			}
			if err := f.addFiles(&request); err != nil {
				return cli.Exit(cli.ExitService, err)
			}
			f.explainFiles(e)
			client, err := e.Target.Client()
			if err != nil {
				return cli.Exit(cli.ExitService, errors.Unwrap(err))
			}
			defer client.Close()
			divertStdout(e, f.fetch)
			return run(c.Context(), e, client, request, f)
		},
	}
	c.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return cli.Exit(cli.ExitService, fmt.Errorf("%w (see: ecsctl run --help)", err))
	})
	f.declare(c)
	return c
}

func (f *runFlags) declare(c *cobra.Command) {
	flags := c.Flags()
	flags.SetInterspersed(false) // the rest belongs to the command
	f.variables.declare(flags)
	f.image.declare(flags)
	flags.StringArrayVar(&f.files, "file", nil, "local file or directory for the program, `SRC:DST[:mode]`, up to 4GiB; mode is octal, by default that of SRC")
	flags.BoolVar(&f.followLinks, "follow-links", false, "with --file, send a file in the place of a link that leads out of the directory to that file")
	flags.StringArrayVar(&f.outputs, "output", nil, "keep `PATH` when the program has ended, for ecsctl tasks cp; with PATH:LOCAL it is copied to LOCAL, or with - to stdout as a tar")
	flags.StringVarP(&f.user, "user", "u", "", "`USER`[:group], by name or number")
	flags.StringVarP(&f.workdir, "workdir", "w", "", "working `DIRECTORY`")
	flags.StringVar(&f.entrypoint, "entrypoint", "", "`COMMAND` that replaces the image's ENTRYPOINT; \"\" for none")
	flags.StringVarP(&f.memory, "memory", "m", "", "memory `SIZE`, reservation and limit (default 256MiB)")
	flags.StringVar(&f.cpus, "cpus", "", "`N` CPUs, reservation and limit (default: reservation 0.25, limit 1)")
	flags.StringVar(&f.shm, "shm-size", "", "`SIZE` of /dev/shm, which counts as memory (default: as large as the memory limit)")
	flags.StringVar(&f.disk, "disk", "", "at most `SIZE` written into the container's files (default: as much as the node has room for)")
	flags.Int64Var(&f.pids, "pids-limit", 0, "at most `N` processes and threads (default 256, at most 4096)")
	flags.StringArrayVar(&f.ulimits, "ulimit", nil, "limit of each process, `NAME=soft[:hard]`, such as nofile=1024:2048; -1 is no limit")
	flags.StringVar(&f.network, "network", "", "`NETWORK`: none (default) or egress")
	flags.StringSliceVar(&f.capAdd, "cap-add", nil, "add `CAPABILITIES` such as CHOWN,KILL; default: those that docker run gives; ALL: all that tasks may have")
	flags.StringArrayVarP(&f.labels, "label", "l", nil, "`NAME=value` for finding the task")
	flags.StringArrayVar(&f.zones, "zone", nil, "`ZONE` where the task may run (default: any)")
	flags.StringArrayVar(&f.constraints, "constraint", nil, "`CONDITION` on the labels of the node: disk==ssd, disk!=hdd, 'arch in (a,b)', gpu, '!spot'")
	flags.StringVar(&f.isolation, "isolation", "", "`KIND` of container: default, or gvisor for one with a kernel of its own")
	flags.IntVar(&f.priority, "priority", 0, "order of your waiting tasks: those with the highest `NUMBER` first, from -100 to 100")
	flags.IntVar(&f.retry, "retry", 0, "repeat an attempt that the cluster lost up to `N` times (default 3)")
	flags.IntVar(&f.retryProgram, "retry-program", 0, "run the program again up to `N` times if it exits with a code other than 0")
	flags.IntSliceVar(&f.retryOn, "retry-on", nil, "run it again only after these exit `CODES`; 137 includes out of memory, 124 includes a timeout")
	cli.DurationVar(flags, &f.backoff, "backoff", "wait for `DURATION` before that, doubled each time (default 1s)")
	flags.BoolVar(&f.atMostOnce, "at-most-once", false, "never repeat an attempt that may have started")
	flags.StringVar(&f.key, "key", "", "idempotency `KEY`: a repeated request with it does not create a second task")
	cli.DurationVar(flags, &f.timeout, "timeout", "`DURATION` that the program may run (default 5m)")
	cli.DurationVar(flags, &f.queue, "queue-timeout", "`DURATION` that the task may wait for a node (default 24h)")
	cli.DurationVar(flags, &f.pullWithin, "pull-timeout", "`DURATION` that the image pull may take (default 5m)")
	cli.DurationVar(flags, &f.total, "total-timeout", "`DURATION` that all of it may take (default: no limit)")
	cli.DurationVar(flags, &f.grace, "stop-timeout", "`DURATION` that the program has after its stop signal before it is killed (default 10s)")
	flags.StringVar(&f.stopSignal, "stop-signal", "", "`SIGNAL` that asks the program to end (default: the image's, or SIGTERM)")
	cli.DurationVar(flags, &f.lease, "lease", "`DURATION` that the program may run without contact to the cluster (default 10s)")
	flags.StringVar(&f.maxOutput, "max-output", "", "keep up to `SIZE` of each output stream, and its end (default 64MiB, with --detach 1MiB; at most 64MiB)")
	flags.BoolVarP(&f.detach, "detach", "d", false, "print the task's id and exit")
	flags.BoolVarP(&f.interactive, "interactive", "i", false, "send stdin to the program")
	flags.BoolVarP(&f.tty, "tty", "t", false, "give the program a terminal")
	flags.StringVar(&f.name, "name", "", "`NAME` for the task (its label name), which commands take in the place of its id")
	flags.BoolVar(&f.rm, "rm", true, "accepted for habit: containers are always removed")
	for name, value := range map[string]*[]string{"volume": &f.volumes, "publish": &f.ports, "gpus": &f.gpus} {
		short := map[string]string{"volume": "v", "publish": "p"}[name]
		flags.StringArrayVarP(value, name, short, nil, "not supported")
		_ = flags.MarkHidden(name) // it exists
	}
}

// request converts flags and arguments to a request.
func (f *runFlags) request(args []string, given func(string) bool) (api.TaskRequest, error) {
	r := api.TaskRequest{
		Image: tasks.WithTag(args[0]), Command: args[1:], Ulimits: f.ulimits, Workdir: f.workdir, User: f.user, Network: f.network,
		Labels:    f.labelMap(),
		Placement: api.Placement{Zones: f.zones, Constraints: f.constraints}, Isolation: strings.ToLower(f.isolation),
		Priority: f.priority, Lease: api.Duration(f.lease), OpenStdin: f.interactive, TTY: f.tty, StopSignal: f.stopSignal,
		Timeouts: api.Timeouts{Queue: api.Duration(f.queue), Pull: api.Duration(f.pullWithin),
			Run: api.Duration(f.timeout), Total: api.Duration(f.total)},
	}
	for _, name := range f.capAdd {
		if strings.EqualFold(name, "default") {
			r.Capabilities = api.CapabilitiesDocker
		} else {
			r.CapAdd = append(r.CapAdd, name)
		}
	}
	if given("stop-timeout") {
		r.Timeouts.Grace = new(api.Duration(f.grace))
	}
	if given("entrypoint") {
		r.Entrypoint = []string{}
		if f.entrypoint != "" {
			r.Entrypoint = []string{f.entrypoint}
		}
	}
	if given("retry") {
		r.Retry.Infrastructure = &f.retry
		if f.interactive && f.retry > 0 {
			r.Delivery = "at_least_once"
		}
	}
	r.Retry.Program, r.Retry.OnExitCodes, r.Retry.Backoff = f.retryProgram, f.retryOn, api.Duration(f.backoff)
	if f.interactive && f.retryProgram > 0 {
		r.Delivery = "at_least_once"
	}
	if f.atMostOnce {
		r.Delivery = "at_most_once"
	}
	var outputErr error
	if r.Outputs, f.fetch, outputErr = splitOutputs(f.outputs); f.detach && slices.ContainsFunc(f.fetch, results.Copy.Copies) {
		outputErr = errors.New("--output PATH:LOCAL copies when the task has ended, so it can't be used with --detach: leave out LOCAL, and use `ecsctl cp` later")
	}
	if f.name != "" {
		if r.Labels == nil {
			r.Labels = make(map[string]string)
		}
		r.Labels[tasks.NameLabel] = f.name
	}
	var pidsErr error
	if given("pids-limit") && f.pids < 1 {
		pidsErr = errors.New("--pids-limit: there always is a limit, from 1 to 4096")
	}
	amountsErr := f.amounts(&r)
	if r.MaxOutput == 0 && !f.detach {
		r.MaxOutput = 64 << 20 // all that can be kept, because it is shown here
	}
	return r, errors.Join(f.notYet(), amountsErr, pidsErr, f.findFiles(), outputErr)
}

// notYet refuses options that are not supported yet.
func (f *runFlags) notYet() error {
	switch {
	case len(f.volumes) > 0:
		return errors.New("-v is not possible, because the task runs on another machine: send files with --file, or a tar to stdin (-i), and get files back with --output")
	case len(f.ports) > 0:
		return errors.New("-p is not possible: a task can't be reached from outside. It can connect to others with --network egress")
	case len(f.gpus) > 0:
		return errors.New("--gpus is not possible: tasks get CPUs and memory only")
	}
	return nil
}

// amounts reads the flags for sizes and amounts of CPU.
func (f *runFlags) amounts(r *api.TaskRequest) error {
	size := func(name, text string, into *api.Size) error {
		if text == "" {
			return nil
		}
		n, err := api.ParseSize(wholeUnit(text))
		if err != nil {
			return fmt.Errorf("--%s: %w", name, err)
		}
		if _, err := strconv.Atoi(text); name == "memory" && err == nil && n < 1<<20 {
			return fmt.Errorf("--%s: %s means %s bytes; did you mean %sMiB?", name, text, text, text)
		}
		*into = api.Size(n)
		return nil
	}
	err := errors.Join(size("memory", f.memory, &r.Resources.Memory), size("max-output", f.maxOutput, &r.MaxOutput),
		size("shm-size", f.shm, &r.Resources.Shm), size("disk", f.disk, &r.Resources.Disk))
	r.Resources.Pids = f.pids
	if f.cpus == "" {
		return err
	}
	n, cpuErr := api.ParseCPU(f.cpus)
	if cpuErr != nil {
		return errors.Join(err, fmt.Errorf("--cpus: %w", cpuErr))
	}
	r.Resources.CPU, r.Resources.CPULimit = api.CPU(n), api.CPU(n)
	return err
}

// wholeUnit expands the one-letter units of docker run, and those of Kubernetes such as Gi.
func wholeUnit(size string) string {
	for _, unit := range []string{"k", "m", "g"} {
		for _, written := range []string{unit, unit + "i"} {
			if number, short := strings.CutSuffix(strings.ToLower(size), written); short {
				return number + strings.ToUpper(unit) + "iB"
			}
		}
	}
	return size
}

func (f *runFlags) labelMap() map[string]string {
	if len(f.labels) == 0 {
		return nil
	}
	labels := make(map[string]string, len(f.labels))
	for _, l := range f.labels {
		name, value, _ := strings.Cut(l, "=")
		labels[name] = value
	}
	return labels
}
