package run

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/envfile"
	"ecs/cmd/ecsctl/internal/output"
	"ecs/cmd/ecsctl/internal/results"
	"ecs/cmd/ecsctl/schedules"
	"ecs/cmd/ecsctl/tasks"
	"ecs/internal/task"
	"ecs/proto/api"
)

// options are the values of the flags of run. Most flags write straight into the request, and
// complete converts the others.
type options struct {
	schedule schedules.Flags
	request  api.TaskRequest
	image    imageFlags
	files    fileFlags
	results  *results.Outputs // parsed from outputs

	detach, atMostOnce, allAttempts   bool
	execOptional                      bool // the user has not decided whether the task accepts commands
	name, key, entrypoint, webhook    string
	memory, cpus, shm, disk           string
	memoryReservation, cpuReservation string
	maxOutput, maxOutputs             string
	envFiles, labels, capAdd, outputs []string
	publicPorts, allowHosts           []string
	retry                             int
	grace, saveEvery                  api.Duration
	gpus                              string
	volumes, ports                    []string // flags of docker run that are refused with advice
	publishAll                        bool     // refused too
}

// flag is one flag of run.
type flag struct {
	name  string // followed by its one-letter form, if it has one
	value any    // where the value goes
	// members are the JSON pointers of the members of the request that the flag sets. If the
	// cluster refuses one of them, the message names the flag instead.
	members string
	usage   string // empty: the flag is hidden
}

// commaList is the value of a flag that also takes several values separated by commas.
type commaList []string

func (o *options) table() []flag {
	r := &o.request
	return []flag{
		{"detach d", &o.detach, "", "print the task's id and exit"},
		{"interactive i", &r.OpenStdin, "/open_stdin", "send stdin to the program"},
		{"tty t", &r.TTY, "/tty", "give the program a terminal"},
		{"exec", &r.Exec, "/exec", "let the task accept ecsctl exec, cp, forward and url (default: only with --detach; --exec=false turns it off)"},
		{"idle", &r.Idle, "/idle", "with --detach, run no program and only accept exec, cp, forward and url, until --total-timeout"},
		{"on-deadline", &r.OnDeadline, "/on_deadline", "with --idle, the `ACTION` at the deadline: end, which deletes the files, or pause, which keeps them for --paused-timeout (default: pause if the cluster can save the files, and keep them for --retention)"},
		{"auto-resume", &r.AutoResume, "/auto_resume", "with --idle, let exec, cp, top and forward resume the task if it is paused; --on-deadline pause then waits while the task is in use"},
		{"save-every", &o.saveEvery, "/save_every", "with --idle, save the changed files every `DURATION`, so that they outlive the machine; 0: never (default: 5m with --on-deadline pause)"},
		{"name", &o.name, "", "`NAME` for the task (its label name), which other commands accept instead of its id unless several unfinished tasks have it"},
		{"label l", &o.labels, "/labels", "`NAME=value` for finding the task"},
		{"key", &o.key, "", "idempotency `KEY`: a repeated request with it does not create a second task"},
		{"webhook", &o.webhook, "/webhook", cli.WebhookUsage},

		{"entrypoint", &o.entrypoint, "/entrypoint", "`COMMAND` that replaces the image's ENTRYPOINT; \"\" for none"},
		{"user u", &r.User, "/user", "`USER`[:group], by name or number"},
		{"workdir w", &r.Workdir, "/workdir", "working `DIRECTORY`"},
		{"env e", &r.Env, "/env", "`NAME=value` for the program; NAME alone copies it from the environment"},
		{"identity", &r.Identity, "/identity", "put a token for `NAME=AUDIENCE` into /.ecs/identity/NAME, which proves who " +
			"owns the task; google or aws: also configure the libraries of that cloud"},
		{"secret", &r.Secrets, "/secrets", "give the task the secret `NAME` of ecsctl secrets set; VARIABLE=NAME chooses another variable"},
		{"secret-env", &r.SecretEnv, "/secret_env", "`NAME=value`, like --env, but stored encrypted and never shown"},
		{"env-file", &o.envFiles, "", "`FILE` with a variable for the program on each line, like --env; a line with export is read as in a shell"},
		{"file", &o.files.values, "/files_tar", "local file or directory for the program, `SRC:DST[:mode]`, up to 4GiB; mode is octal, by default that of SRC"},
		{"dataset", &r.Datasets, "/datasets",
			"mount a read-only data set of the nodes, `NAME:PATH`; ecsctl datasets lists the names"},
		{"follow-links", &o.files.followLinks, "", "with --file, if a link leads out of the directory to a file, send that file instead of the link"},
		{"output", &o.outputs, "/outputs", "keep `PATH` when the program has ended, for ecsctl tasks cp; with PATH:LOCAL it is copied to LOCAL, or with - to stdout as a tar"},
		{"create-outputs", &r.CreateOutputs, "/create_outputs", "create each missing PATH of --output as a directory that the program's user can write to"},
		{"max-output", &o.maxOutput, "/max_output", "keep up to `SIZE` of each output stream, and its end (default 64MiB; more needs an object store)"},
		{"max-outputs", &o.maxOutputs, "/max_outputs", "keep up to `SIZE` of the files of --output (default: the most that is allowed, which is 64MiB without an object store)"},

		{"pull", &o.image.pull, "/pull", "`POLICY` for pulling the image: always, missing (default) or never"},
		{"registry-user", &o.image.registryUser, "/registry_auth", "`USER` of the image's registry; the password is read from ECS_REGISTRY_PASSWORD"},
		{"with-registry-auth", &o.image.withLogin, "", "send the credentials that docker login has stored for the image's registry"},

		{"memory m", &o.memory, "/resources/memory", "memory `SIZE`, reservation and limit (default 256MiB)"},
		{"memory-reservation", &o.memoryReservation, "/resources/memory_reservation", "reserve only `SIZE` of the memory, if the cluster allows that; above it, the task may lose a process when its node runs short"},
		{"allow-oom-kills", &r.AllowOOMKills, "/allow_oom_kills",
			"let the task succeed if its program exits with 0 although another process was killed for memory"},
		{"cpus", &o.cpus, "/resources/cpu /resources/cpu_limit", "`N` CPUs, reservation and limit (default: reservation 0.25, or 0.01 with --idle, and limit 1)"},
		{"cpu-reservation", &o.cpuReservation, "", "reserve `N` CPUs, so that --cpus is only the limit"},
		{"gpus", &o.gpus, "/resources/gpus", "`N` whole GPUs, which no other task uses meanwhile"},
		{"shm-size", &o.shm, "/resources/shm", "`SIZE` of /dev/shm, which counts as memory (default: the memory limit; always less in a sandbox)"},
		{"disk", &o.disk, "/resources/disk", "at most `SIZE` written into the container's files (default: as much as the node has space for)"},
		{"pids-limit", &r.Resources.Pids, "/resources/pids", "at most `N` processes and threads (default 256, at most 4096)"},
		{"ulimit", &r.Ulimits, "/ulimits", "limit of each process, `NAME=soft[:hard]`, such as nofile=1024:2048; -1 is no limit"},
		{"network", &r.Network, "/network", "`NETWORK`: none (default), egress for the whole internet, or hosts for those of --allow-host"},
		{"allow-host", &o.allowHosts, "/allow_hosts", "let the task reach only `HOST`, such as example.com (ports 80 and 443), '*.example.org:22' or 192.0.2.0/24; repeat it, or use commas or @FILE"},
		{"public-port", (*commaList)(&o.publicPorts), "/public_ports", "let everyone reach the web server on `PORT`, or on all, if the cluster allows that; ecsctl url prints its address"},
		{"port-host", &r.PortHost, "/port_host", "`HOST` header that the task's web servers get instead of their address, such as 'localhost:${PORT}'"},
		{"cap-add", (*commaList)(&o.capAdd), "/cap_add /capabilities", "add `CAPABILITIES` such as CHOWN,KILL; default: those that docker run gives; ALL: all that tasks may have"},
		{"allow-setuid", &r.AllowSetuid, "/allow_setuid", "let sudo and other setuid programs work; implies --cap-add default, unless --cap-add has SETGID and SETUID"},
		{"isolation", &r.Isolation, "/isolation", "`KIND` of container: default, or gvisor for one with a kernel of its own"},
		{"zone", &r.Placement.Zones, "/placement/zones", "`ZONE` where the task may run (default: any)"},
		{"constraint", &r.Placement.Constraints, "/placement/constraints", "`CONDITION` on the labels of the node: disk==ssd, disk!=hdd, 'rack in (a,b)', licensed, '!spot'"},
		{"spread", &r.Placement.Spread, "/placement/spread", "`POLICY` for choosing a node: spread (default) prefers the emptiest, and pack the fullest"},
		{"priority", &r.Priority, "/priority", "order of your waiting tasks: those with the highest `NUMBER` first, from -100 to 100"},

		{"retry", &o.retry, "/retry/infrastructure", "retry an attempt that the cluster lost up to `N` times (default 3)"},
		{"retry-program", &r.Retry.Program, "/retry/program", "run the program again up to `N` times if it exits with a code other than 0"},
		{"retry-on", &r.Retry.OnExitCodes, "/retry/on_exit_codes", "with --retry-program, run it again only after these exit `CODES`; 137 includes out of memory, 124 includes a timeout"},
		{"backoff", &r.Retry.Backoff, "/retry/backoff", "wait for `DURATION` before the program runs again, doubled each time (default 1s)"},
		{"at-most-once", &o.atMostOnce, "", "never retry an attempt that may have started"},
		{"all-attempts", &o.allAttempts, "", output.AllAttemptsUsage},

		{"timeout", &r.Timeouts.Run, "/timeouts/run", "`DURATION` that the program may run (default 5m)"},
		{"queue-timeout", &r.Timeouts.Queue, "/timeouts/queue", "`DURATION` that the task may wait for a node (default 24h)"},
		{"pull-timeout", &r.Timeouts.Pull, "/timeouts/pull", "`DURATION` that the image pull may take (default 5m)"},
		{"total-timeout", &r.Timeouts.Total, "/timeouts/total", "`DURATION` that the whole task may take, from its submission (default: no limit, but 1h with --idle and no --idle-timeout); ecsctl tasks deadline moves it"},
		{"idle-timeout", &r.Timeouts.Idle, "/timeouts/idle", "with --idle, pause or end the task, as --on-deadline says, when no client has used its commands, files or ports for `DURATION`"},
		{"paused-timeout", &r.Timeouts.Paused, "/timeouts/paused", "with --idle, the `DURATION` that the task may stay paused before its files are deleted (default: 720h, or --retention if nobody has asked for a pause; at most 8760h)"},
		{"stop-timeout", &o.grace, "/timeouts/grace", "`DURATION` that the program has after its stop signal before it is killed (default 10s)"},
		{"stop-signal", &r.StopSignal, "/stop_signal", "`SIGNAL` that asks the program to end (default: the image's, or SIGTERM)"},
		{"retention", &r.Retention, "/retention", "`DURATION` for which the result is kept after the task's end (default 24h, or 7d with --schedule; at most 7d); " +
			"without this flag, a result that you have waited for may be deleted earlier"},
		{"lease", &r.Lease, "/lease", "`DURATION` that the program may run without contact to the cluster (default: a thirtieth of --timeout, from 10s to 5m)"},

		{"rm", new(true), "", "accepted as in docker run, but containers are always removed"},
		{"volume v", &o.volumes, "", ""}, {"publish p", &o.ports, "", ""}, {"publish-all P", &o.publishAll, "", ""},
	}
}

func (o *options) declare(flags *pflag.FlagSet) {
	o.schedule.Declare(flags)
	flags.SetInterspersed(false) // what follows the image belongs to the task's command
	for _, f := range o.table() {
		name, letter, _ := strings.Cut(f.name, " ")
		switch value := f.value.(type) {
		case *bool:
			flags.BoolVarP(value, name, letter, *value, f.usage)
		case *string:
			flags.StringVarP(value, name, letter, "", f.usage)
		case *[]string:
			flags.StringArrayVarP(value, name, letter, nil, f.usage)
		case *commaList:
			flags.StringSliceVarP((*[]string)(value), name, letter, nil, f.usage)
		case *int:
			flags.IntVarP(value, name, letter, 0, f.usage)
		case *int64:
			flags.Int64VarP(value, name, letter, 0, f.usage)
		case *[]int:
			flags.IntSliceVarP(value, name, letter, nil, f.usage)
		case *api.Duration:
			flags.VarP(cli.Duration((*time.Duration)(value)), name, letter, f.usage)
		}
		flags.Lookup(name).Hidden = f.usage == ""
	}
}

// ByFlags rewrites the cluster's refusal of a request so that it names flags instead of members of
// the request. It returns other errors as they are.
func ByFlags(err error) error {
	refusal, ok := errors.AsType[*api.Problem](err)
	if !ok || len(refusal.Errors) == 0 {
		return err
	}
	names := map[string]string{"/image": "IMAGE", "/command": "COMMAND", "/files_digest": "--key with --file", "/webhook/secret": "ECS_WEBHOOK_SECRET",
		"/rate": "--rate", "/halt": "--halt"}
	for _, f := range new(options).table() {
		for member := range strings.FieldsSeq(f.members) {
			names[member] = "--" + strings.Fields(f.name)[0]
		}
	}
	var faults []string
	for _, f := range refusal.Errors {
		f.Pointer = strings.TrimPrefix(f.Pointer, "/task") // in a batch
		name := names[f.Pointer]
		if name == "" { // an element of a list, such as /env/0
			name = names[f.Pointer[:max(0, strings.LastIndexByte(f.Pointer, '/'))]]
		}
		if name == "" {
			return err
		}
		if cli.IsUnknownMember(f) {
			f.Detail = "the cluster is too old for this flag, and has to be upgraded"
		}
		if text := name + ": " + f.Detail; !slices.Contains(faults, text) {
			faults = append(faults, text)
		}
	}
	return errors.New(strings.Join(faults, "\n"))
}

// complete adds the arguments to the request, and the flags that need a conversion. given reports
// whether a flag was on the command line.
func (o *options) complete(args []string, given func(name string) bool) (err error) {
	r := &o.request
	r.Image, r.Command, r.Isolation = tasks.WithTag(args[0]), args[1:], strings.ToLower(r.Isolation)
	r.Labels = make(map[string]string)
	for _, label := range o.labels {
		name, value, _ := strings.Cut(label, "=")
		r.Labels[name] = value
	}
	if o.name != "" {
		r.Labels[api.NameLabel] = o.name
	}
	for _, name := range o.capAdd {
		if strings.EqualFold(name, "default") {
			r.Capabilities = api.CapabilitiesDocker
		} else {
			r.CapAdd = append(r.CapAdd, name)
		}
	}
	if given("save-every") {
		r.SaveEvery = &o.saveEvery
	}
	if given("stop-timeout") {
		r.Timeouts.Grace = &o.grace
	}
	if o.entrypoint != "" {
		r.Entrypoint = []string{o.entrypoint}
	} else if given("entrypoint") {
		r.Entrypoint = []string{}
	}
	if given("retry") {
		r.Retry.Infrastructure = &o.retry
	}
	if o.atMostOnce {
		r.Delivery = api.DeliveryAtMostOnce
	} else if r.OpenStdin && (o.retry > 0 || r.Retry.Program > 0) {
		r.Delivery = api.DeliveryAtLeastOnce
	}
	if o.results, err = results.ParseOutputs(o.outputs); o.detach && o.results.Copies() {
		err = errors.New("--output PATH:LOCAL copies when the task has ended, so it can't be used with --detach: leave out LOCAL, and use `ecsctl cp` later")
	}
	if given("paused-timeout") && r.Timeouts.Paused == 0 { // the cluster would use its default
		err = errors.Join(err, errors.New("--paused-timeout: there always is a limit, from 1s to 8760h"))
	}
	r.Outputs = o.results.Paths
	var portsErr error
	r.PublicPorts, portsErr = parsePublicPorts(o.publicPorts)
	return errors.Join(o.unsupported(), portsErr, o.addHosts(), o.addResources(given), o.chooseExec(given("exec")),
		o.files.find(r.Datasets), err)
}

// addHosts adds the list of hosts to the request.
func (o *options) addHosts() (err error) {
	r := &o.request
	r.AllowHosts, err = cli.AllowedHosts(o.allowHosts, r.Network)
	if len(o.allowHosts) > 0 && len(r.AllowHosts) == 0 { // an empty list is not sent, so it can't choose the network
		r.Network = string(task.NetworkHosts)
	}
	return err
}

// chooseExec lets a detached task accept commands, as in Docker, if its limits leave room for the
// helper. The resources must be in the request already.
func (o *options) chooseExec(given bool) error {
	r := &o.request
	switch {
	case !r.Idle && (r.OnDeadline != "" || r.AutoResume || r.Timeouts.Paused != 0):
		return errors.New("--on-deadline, --auto-resume and --paused-timeout need `ecsctl run -d --idle`, because a pause would end the task's program")
	case !r.Idle && r.Timeouts.Idle != 0:
		return errors.New("--idle-timeout needs `ecsctl run -d --idle`; --timeout limits a task with a program")
	case !r.Idle && o.saveEvery != 0:
		return errors.New("--save-every needs `ecsctl run -d --idle`, because a task's program cannot resume from saved files")
	case r.Idle && !o.detach:
		return errors.New("--idle needs --detach, because the task has no program whose output could be shown")
	case r.Idle && len(r.Command) > 0:
		return errors.New("--idle runs no program: leave out the command, or leave out --idle to run additional commands beside it")
	case r.Idle && given && !r.Exec:
		return errors.New("--idle can't be used with --exec=false, because the task could do nothing")
	case len(r.PublicPorts) > 0 || r.PortHost != "":
		if given && !r.Exec {
			return errors.New("--public-port and --port-host can't be used with --exec=false, because only a task that accepts commands has reachable ports")
		}
		r.Exec = r.Exec || !r.Idle
		return nil
	}
	memory, pids := r.Resources.Memory, r.Resources.Pids
	o.execOptional = !given && !r.Idle && (memory == 0 || memory >= task.MinExecMemory) && (pids == 0 || pids >= task.MinExecPids)
	r.Exec = r.Exec || o.execOptional && o.detach
	return nil
}

// unsupported refuses the flags of docker run that a cluster cannot honour.
func (o *options) unsupported() error {
	switch {
	case len(o.volumes) > 0:
		return errors.New("-v is not possible, because the task runs on another machine: send files with --file, " +
			"or a tar to stdin (-i), and get files back with --output. --dataset mounts read-only data of the nodes")
	case len(o.ports) > 0 || o.publishAll:
		return errors.New("-p and -P are not possible, because the task runs on another machine: start it with -d, and get a link to its web server with `ecsctl url TASK PORT`, " +
			"or reach any TCP port with `ecsctl forward TASK PORT`. --public-port opens a web server to everyone")
	}
	return nil
}

// addResources adds the sizes and the amount of CPU to the request.
func (o *options) addResources(given func(name string) bool) error {
	r := &o.request.Resources
	err := errors.Join(parseSize("memory", o.memory, &r.Memory), parseSize("max-output", o.maxOutput, &o.request.MaxOutput),
		parseSize("memory-reservation", o.memoryReservation, &r.MemoryReservation),
		parseSize("max-outputs", o.maxOutputs, &o.request.MaxOutputs), parseSize("shm-size", o.shm, &r.Shm), parseSize("disk", o.disk, &r.Disk))
	if o.request.MaxOutput == 0 && !o.detach {
		// This is the cluster's default too. It is spelled out exactly where ecsctl 1.5.0 does so, because a request that
		// is repeated with its --key after an upgrade must have the same body.
		o.request.MaxOutput = 64 << 20
	}
	if o.cpus != "" {
		n, failed := api.ParseCPU(o.cpus)
		if r.CPU, r.CPULimit = api.CPU(n), api.CPU(n); failed != nil {
			err = errors.Join(err, fmt.Errorf("--cpus: %w", failed))
		}
	}
	if o.cpuReservation != "" {
		n, failed := api.ParseCPU(o.cpuReservation)
		if r.CPU = api.CPU(n); failed != nil || n < 1 || r.CPULimit != 0 && r.CPU > r.CPULimit {
			err = errors.Join(err, errors.New("--cpu-reservation: want a number of CPUs from 0.001 up to that of --cpus"))
		}
	}
	if given("gpus") {
		n, failed := strconv.ParseInt(o.gpus, 10, 64)
		if r.GPUs = n; failed != nil || n < 0 {
			err = errors.Join(err, errors.New("--gpus: want a whole number, such as 1; "+
				"the cluster chooses the node and its GPUs"))
		}
	}
	if given("pids-limit") && r.Pids < 1 {
		err = errors.Join(err, errors.New("--pids-limit: there always is a limit, from 1 to 4096"))
	}
	return err
}

func parseSize(flag, text string, into *api.Size) error {
	if text == "" {
		return nil
	}
	n, err := api.ParseSize(wholeUnit(text))
	if err != nil {
		return fmt.Errorf("--%s: %w", flag, err)
	}
	if _, err := strconv.Atoi(text); (flag == "memory" || flag == "memory-reservation" && n != 0) && err == nil && n < 1<<20 {
		return fmt.Errorf("--%s: %s means %[2]s bytes; did you mean %[2]sMiB?", flag, text)
	}
	*into = api.Size(n)
	return nil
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

// addVariables completes the environment variables of the request from files and from here. It also
// adds the webhook, whose secret is a variable.
func (o *options) addVariables(e *cli.Env) (err error) {
	r := &o.request
	r.Env, err = envfile.Read(e, o.envFiles, r.Env)
	r.SecretEnv = envfile.Secrets(e, r.SecretEnv)
	if strings.Contains(r.Image, "=") {
		r.Image = cli.WithoutValue(r.Image) // any other error about the image would print the value
		err = errors.Join(err, fmt.Errorf("%s stands in the place of the image: each variable needs an -e of its own", r.Image))
	}
	webhook, noSecret := e.Webhook(o.webhook)
	r.Webhook = webhook
	return errors.Join(err, noSecret)
}
