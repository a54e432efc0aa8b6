// Package hint suggests why a program has failed. A task has fewer permissions than a container of `docker
// run`, so a program that works there can fail here, and its own message does not say why.
package hint

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ecs/internal/lazy"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Hint is one thing that may help.
type Hint struct {
	Why   string
	Flag  string // of `ecsctl run`
	Field string // the same in the body of POST /v2/tasks
}

const (
	// maxText is how much of the end of stderr is read.
	maxText = 8 << 10
	// notExecutable is the exit code of a shell for a file that is not a program. Running as root does not
	// help.
	notExecutable = 126
)

// For returns hints for a task whose program failed or reached a time limit, or whose image could
// not be pulled. stderr is the program's standard error, or the end of it.
func For(t *api.Task, stderr []byte) []Hint {
	hints := forOutcome(t, stderr)
	if t.Outcome == api.OutcomeTimedOut || t.Outcome == api.OutcomeExited && t.ExitCode != nil && *t.ExitCode != 0 {
		for _, l := range ForRefusals(t.RefusedHosts) {
			hints = append(hints, l.Hint)
		}
	}
	return hints
}

func forOutcome(t *api.Task, stderr []byte) []Hint {
	if t.Outcome == api.OutcomeTimedOut && !t.Spec.Idle && t.Spec.Timeouts.Run == api.Duration(task.DefaultRun) {
		return []Hint{{"a program may run for 5 minutes by default", "a longer --timeout, such as 1h", `a longer limit, such as "timeouts":{"run":"1h"}`}}
	}
	if t.Outcome == api.OutcomeStartFailed {
		return forGPUs(t, strings.ToLower(t.Reason)) // the command may be nvidia-smi itself
	}
	if t.Outcome != api.OutcomeExited || t.ExitCode == nil {
		return forImage(t)
	}
	if *t.ExitCode == 0 && t.Spec.AllowOOMKills {
		return nil
	}
	if strings.HasPrefix(t.Reason, task.ShortOfMemory) {
		return []Hint{{"one of its processes was killed because " + task.ShortOfMemory, "a higher --memory-reservation", "a higher resources.memory_reservation"}}
	}
	if strings.HasPrefix(t.Reason, task.ShortOfPids) {
		const fewer = "fewer processes at a time"
		return []Hint{{"processes were killed because " + task.ShortOfPids, fewer, fewer}}
	}
	if t.Usage != nil && t.Usage.OOMKills > 0 { // programs often don't notice
		return []Hint{{fmt.Sprintf("one of its processes was killed at the memory limit of %s", t.Spec.Resources.Memory),
			"a higher --memory", "a higher resources.memory"}}
	}
	var hints []Hint
	for _, l := range lacks(t, *t.ExitCode, stderr) {
		hints = append(hints, l.Hint)
	}
	return hints
}

// Lack is a hint together with its subject, for callers whose remedies are not those of `ecsctl run`.
type Lack struct {
	Hint
	Of    Subject
	Hosts []string // for HostEntries, what the list lacks
}

// Subject is what a program has lacked.
type Subject int

// The subjects.
const (
	FirstProcess Subject = iota
	Network
	Processes
	UsersRights
	Capabilities
	HostEntries  // in its list of hosts
	Connections  // which no entry of that list would allow
	Setuid       // the effect of setuid bits
	WritableData // in place of a data set
	GPUs
)

// ForCommand returns hints for a command that has ended in a running task. t.RefusedHosts are those that were
// refused while it ran. They count whatever its exit code is, which a pipeline often hides.
func ForCommand(t api.Task, r api.ExecRequest, exitCode int, stderr []byte) []Lack {
	t.Spec.User, t.Spec.Env, t.Usage = cmp.Or(r.User, t.Spec.User), slices.Concat(t.Spec.Env, r.Env), nil
	return append(lacks(&t, exitCode, stderr), ForRefusals(t.RefusedHosts)...)
}

func lacks(t *api.Task, exitCode int, stderr []byte) (all []Lack) {
	if exitCode == 0 {
		return nil
	}
	add := func(of Subject, hints ...Hint) {
		for _, h := range hints {
			all = append(all, Lack{Hint: h, Of: of})
		}
	}
	text := strings.ToLower(string(stderr[max(0, len(stderr)-maxText):]))
	if wantsPID1().MatchString(text) {
		const instead = "to run the service itself, without an init"
		add(FirstProcess, Hint{"the program must be the container's first process (PID 1), which always is an init of ECS", instead, instead})
		return all
	}
	if t.Spec.Network == "none" && noNetwork().MatchString(text) {
		add(Network, Hint{"the program may need a network, which tasks do not have by default",
			"--allow-host HOST for single hosts, or --network egress", `"allow_hosts":["HOST"] for single hosts, or "network":"egress"`})
	}
	if t.Spec.Network == string(task.NetworkHosts) && len(t.RefusedHosts) == 0 && noRoute().MatchString(text) {
		const instead = "to make the program use TCP over IPv4"
		add(Connections, Hint{"a task with an allowlist has no IPv6, UDP or ICMP", instead, instead})
	}
	if t.Usage != nil && t.Usage.PidsRefused > 0 || noProcess().MatchString(text) {
		add(Processes, Hint{fmt.Sprintf("the program may have reached its limit of %d processes and threads, which can be up to 4096", t.Spec.Resources.Pids),
			"a higher --pids-limit", "a higher resources.pids"})
	}
	add(WritableData, forDatasets(t, text)...)
	add(GPUs, forGPUs(t, text)...)
	switch user, outputs := userOf(t), forOutputs(t, text); {
	case exitCode == notExecutable:
	case !t.Spec.AllowSetuid && noSetuid().MatchString(text):
		add(Setuid, Hint{"sudo and other setuid programs do not work in tasks by default", "--allow-setuid", `"allow_setuid":true`})
	case outputs != nil:
		add(UsersRights, outputs...)
	case user != "" && (!t.Spec.AllowSetuid || forRoot(t, text) == nil): // otherwise it may have become root
		add(UsersRights, forUser(t, user, text)...)
	default:
		add(Capabilities, forRoot(t, text)...)
	}
	return all
}

var (
	// noNetwork matches what programs and libraries say without a network.
	noNetwork = lazy.Regexp(`bad address|network is unreachable|network unreachable|failure in name resolution|failure resolving|could not resolve|` +
		`name or service not known|no such host|unable to resolve|try again later|getaddrinfo|lookup address information|lookup \S+ on |unknownhostexception`)
	// noSetuid matches what sudo, doas and busybox say if their setuid bit has had no effect.
	noSetuid = lazy.Regexp(`no new privileges|effective uid is not 0|have the setuid bit set|not installed setuid|must be suid`)
	// noRoute matches those of the messages that are not about a name.
	noRoute = lazy.Regexp(`network (is )?unreachable`)
	// wantsPID1 matches the complaints of systemd, s6-overlay and busybox init that they are not PID 1.
	wantsPID1 = lazy.Regexp(`(must be run|only run|can only run|not running|booted)[^\n]*\bpid ?1\b|alternative telinit|required to run as user manager`)
	// noProcess matches the messages of programs to which the kernel has refused a process or a thread.
	noProcess = lazy.Regexp(`(can't|cannot|can not|unable to|failed to) (fork|(create|start|spawn)[^\n]* (thread|process))|` +
		`(fork|clone|thread|process)[^\n]*(resource temporarily unavailable|eagain)`)
)

// userOf returns the user that the program ran as, or "" for root.
func userOf(t *api.Task) string {
	user := cmp.Or(t.Spec.User, t.ImageUser)
	name, _, _ := strings.Cut(user, ":")
	if name == "root" || name == "0" {
		return ""
	}
	return name
}

var (
	denied = lazy.Regexp(`permission denied|operation not permitted|eacces|eperm`)
	// wantsRoot matches programs that only work as root.
	wantsRoot = lazy.Regexp(`are you root|must be (run as )?root|(run|execute|use)[^\n]* as root|superuser|root privileges`)
	// atRoot matches a hidden file in the root directory, which is the home of users that
	// the image does not know.
	atRoot = lazy.Regexp(`(^|[^a-z0-9_./-])//?\.[a-z0-9_]`)
	path   = lazy.Regexp(`(^|[^a-z0-9_.])/[a-z0-9_.]`)
)

// forUser returns hints for a program that does not run as root. Capabilities have no effect on it.
func forUser(t *api.Task, user, text string) []Hint {
	if wantsRoot().MatchString(text) {
		return []Hint{{"the program ran as user " + user + ", and wants to be root", "-u root", `"user":"root"`}}
	}
	home := false
	for _, v := range t.Spec.Env {
		home = home || strings.HasPrefix(v, "HOME=")
	}
	elsewhere := false
	for line := range strings.Lines(text) {
		if !denied().MatchString(line) {
			continue
		}
		if !home && atRoot().MatchString(line) {
			return []Hint{{"the home directory of user " + user + " may be /, where only root can write", "-e HOME=/tmp", `"env":["HOME=/tmp"]`}}
		}
		elsewhere = elsewhere || path().MatchString(line)
	}
	if !elsewhere {
		return nil
	}
	return []Hint{{"the program ran as user " + user + ", who may write to /tmp, but not there", "another directory, or -u root", `another directory, or "user":"root"`}}
}
