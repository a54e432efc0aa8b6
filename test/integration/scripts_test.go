//go:build engine || full

package integration

import (
	"bufio"
	"strings"
	"syscall"
	"testing"

	harness "ecs/test/harness/cluster"
)

func TestReaderThatEndsCancelsOnlyTheCommandsOwnTask(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	const (
		talk  = `sh -c 'while echo y; do sleep 0.05; done'`
		start = `ecsctl run -d -l $GROUP $IMAGE ` + talk
		keyed = `ecsctl run --key $GROUP --max-output 1MiB -l $GROUP `
	)
	for name, tc := range map[string]struct {
		command   string
		cancelled bool
	}{
		"run":          {`ecsctl run -l $GROUP $IMAGE yes`, true},
		"run -i":       {`yes | ecsctl run -i -l $GROUP $IMAGE cat`, true},
		"stderr":       {`ecsctl run -l $GROUP $IMAGE sh -c 'yes >&2' 2>&1 >/dev/null`, true},
		"new key":      {keyed + `$IMAGE ` + talk, true},
		"repeated key": {keyed + `-d $IMAGE ` + talk + ` >/dev/null; ` + keyed + `$IMAGE ` + talk, false},
		"attach":       {`ecsctl attach $(` + start + `)`, false},
		"logs -f":      {`ecsctl logs -f $(` + start + `)`, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := c.Script(t, tc.command+` | head -n 1; echo ${PIPESTATUS[-2]}`)
			s.Prints(t, "y\n141\n")
			if s.Errors.Len() > 0 {
				t.Errorf("got %q, want the silence of any program in a pipe", &s.Errors)
			}
			s.Leaves(t, tc.cancelled)
		})
	}
}

// interrupt sends a signal to the script's process group, as a terminal does, when its first line has
// appeared. It returns how the script has ended.
func interrupt(t *testing.T, s *harness.Script, signal syscall.Signal) syscall.WaitStatus {
	t.Helper()
	stdout, err := s.StdoutPipe()
	if err == nil {
		err = s.Start()
	}
	if err == nil {
		_, err = bufio.NewReader(stdout).ReadString('\n')
	}
	if err == nil {
		err = syscall.Kill(-s.Process.Pid, signal)
	}
	if err != nil {
		t.Fatal(err)
	}
	_ = s.Wait() // its status is returned
	return s.ProcessState.Sys().(syscall.WaitStatus)
}

func TestInterruptedCommandDiesOfTheSignal(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	const (
		task = `-l $GROUP $IMAGE sh -c 'echo up; exec sleep 20'`
		id   = `id=$(ecsctl run -d ` + task + `); `
		// The first line of wait is that of a task which has finished.
		done = `first=$(ecsctl run -d $IMAGE true); `
	)
	loop := func(command string) string { return `for i in 1 2; do ` + command + `; done` }
	for name, tc := range map[string]struct {
		script    string
		signal    syscall.Signal
		cancelled bool
	}{
		"run in a loop":     {loop(`ecsctl run ` + task), syscall.SIGINT, true},
		"logs -f in a loop": {id + loop(`ecsctl logs -f $id`), syscall.SIGINT, false},
		"attach in a loop":  {id + loop(`ecsctl attach $id`), syscall.SIGINT, false},
		"wait in a loop":    {id + done + loop(`ecsctl wait $first $id`), syscall.SIGINT, false},
		"SIGTERM":           {`exec ecsctl run ` + task, syscall.SIGTERM, true},
		"SIGHUP":            {`exec ecsctl run -i ` + task, syscall.SIGHUP, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := c.Script(t, tc.script)
			if status := interrupt(t, s, tc.signal); !status.Signaled() || status.Signal() != tc.signal {
				t.Errorf("got %s, want death by %q; stderr:\n%s", s.ProcessState, tc.signal, &s.Errors)
			}
			s.Leaves(t, tc.cancelled)
		})
	}
}

func TestVariablesNamesAndGroupsInAScript(t *testing.T) {
	t.Parallel()
	sharedCluster(t).Script(t, `set -e
echo "export TOKEN='a b' # comment" >vars
name=${GROUP#*=} # 26 characters
EMPTY= SECRET= ecsctl run --name $name -l $GROUP --env-file vars -e EMPTY --secret-env SECRET $IMAGE sh -c 'echo "${EMPTY-unset},${SECRET-unset},$TOKEN"' >/dev/null
ecsctl logs $name
ecsctl run -d -l $GROUP $IMAGE sh -c 'exit 3' >/dev/null
ecsctl wait -l $GROUP
id=$(ecsctl run -d -l $GROUP $IMAGE sleep 60)
test "$(ecsctl ps -q --filter label=$GROUP)" = $id
test "$(ecsctl stop -l $GROUP)" = "$id cancelled"
ecsctl ps -a -l $GROUP --format '{{.Status}}'
ecsctl inspect -f '{{.State.ExitCode}}' $name
ecsctl tasks ls -q -l $GROUP | wc -l`).Prints(t, ",,a b\n0\n3\ncancelled\nexited (3)\nexited (0)\n0\n3\n")
}

func TestInputThatATaskCannotTakeIsReported(t *testing.T) {
	t.Parallel()
	s := sharedCluster(t).Script(t, `id=$(ecsctl run -di -l $GROUP $IMAGE head -n 1)
echo one | ecsctl attach $id; echo $?
echo two | ecsctl attach $id; echo $?
echo two >file; { ecsctl attach $id; echo $?; cat; } <file
echo two | ecsctl attach --no-stdin $id; echo $?
true | ecsctl attach $id; echo $?
id=$(ecsctl run -di -l $GROUP $IMAGE sh -c 'cat; echo closed; sleep 5')
ecsctl attach $id </dev/null | { read; echo two | ecsctl attach $id; echo $?; }`)
	s.Prints(t, "one\n0\none\n125\none\n125\ntwo\none\n0\none\n0\nclosed\n125\n")
	if got := strings.Count(s.Errors.String(), "the input was not delivered"); got != 3 {
		t.Errorf("got %q, want three messages", &s.Errors)
	}
}
