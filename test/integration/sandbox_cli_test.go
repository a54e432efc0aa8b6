//go:build engine || full

package integration

import (
	"strings"
	"syscall"
	"testing"
)

// box begins a script with a task named $box, as a user of Docker would start it.
const box = `box=${GROUP#*=}; ecsctl run -d --name $box -l $GROUP $IMAGE sleep 60 >/dev/null
`

func TestEcsctlExecIsLikeDockers(t *testing.T) {
	t.Parallel()
	sharedCluster(t).Script(t, box+`
ecsctl exec $box sh -c 'echo out; echo err >&2; exit 3' 2>err; echo $? $(cat err)
echo B=2 >vars; C=3 ecsctl exec -u 12:34 -w /tmp -e A=1 --env-file vars -e C $box -- sh -c 'echo $(id -u) $(id -g) $PWD $A$B$C'
echo unread | ecsctl exec $box cat
head -c 5000000 /dev/urandom >big; ecsctl exec -i $box cat <big | cmp - big && echo same
yes | ecsctl exec -i $box head -n 1
ecsctl exec -t $box tty | cut -d/ -f3
ecsctl exec -d $box sh -c 'echo started >/tmp/mark'; ecsctl exec $box sh -c 'until grep -s . /tmp/mark; do sleep 0.01; done'
ecsctl exec $box yes | head -n 1; echo ${PIPESTATUS[0]}
ecsctl exec $box sh -c 'while pidof yes >/dev/null; do sleep 0.01; done'
for args in "$box nothing" "$box /etc/passwd" "--timeout 50ms $box sleep 9" "-w /none $box true" "-u none $box true" "none true" "$box"; do
	ecsctl exec $args 2>/dev/null; echo -n "$? "
done
ecsctl kill $box >/dev/null; ecsctl wait $box >/dev/null; ecsctl exec $box true 2>err; echo $? $(grep -c cancelled err)`,
	).Prints(t, "out\n3 err\n12 34 /tmp 123\nsame\ny\npts\nstarted\ny\n141\n127 126 124 125 125 125 125 125 1\n")
}

func TestEcsctlExecPassesCtrlCToTheCommand(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	s := c.Script(t, box+`exec ecsctl exec $box sh -c 'trap "exit 7" INT; echo up; while :; do sleep 0.05; done'`)
	if status := interrupt(t, s, syscall.SIGINT); status.ExitStatus() != 7 {
		t.Errorf("got %v, want the status 7 of the command that handles the signal; stderr:\n%s", status, &s.Errors)
	}
	s.Leaves(t, false)
}

func TestEcsctlCopiesToAndFromARunningTask(t *testing.T) {
	t.Parallel()
	sharedCluster(t).Script(t, box+`set -e
mkdir -p src/sys/empty; echo a >src/a; chmod 750 src/a; ln -s a src/l
ecsctl cp src $box:/tmp/new; ecsctl cp src $box:/tmp/new; ecsctl cp src/. $box:tmp/flat
ecsctl cp src/a $box:/tmp/b; ecsctl cp src/a $box:/tmp/c/; tar c -C src a | ecsctl cp - $box:/tmp/d
ecsctl exec -w /tmp $box sh -c 'echo */ new/* flat/* c/* d/*; stat -c %a b; readlink new/l'
ecsctl cp $box:/tmp/flat back; diff -r --no-dereference src back
ecsctl cp $box:/tmp/c back; ecsctl cp $box:/tmp/d/. back/sys; ecsctl cp $box:/tmp/b f; ecsctl cp $box:/tmp/b back/
cat back/c/a back/sys/a f back/b
ecsctl cp $box:/tmp/c - | tar t
for args in "src $box:/tmp/b" "src/a $box:/tmp/b/" "$box:/tmp/b/ x" "$box:/none x" "$box:/tmp/c f" "none $box:/tmp" "-u 12 src/a $box:/etc"; do
	ecsctl cp $args 2>err || echo -n "$? "
done
grep -c -e --user err
mkdir shared; chmod 3777 shared; ecsctl cp shared $box:/tmp; ecsctl exec $box stat -c %a /tmp/shared
ecsctl exec $box chmod 7777 /tmp/shared; ecsctl cp $box:/tmp/shared returned; stat -c %a returned
ecsctl cp $box:/proc/meminfo .; grep -c ^MemTotal meminfo
ecsctl cp $box:/sys/devices/system/cpu/online .; wc -l <online`,
	).Prints(t, "c/ d/ flat/ new/ new/a new/l new/src new/sys flat/a flat/l flat/sys c/a d/a\n750\na\na\na\na\na\nc/\nc/a\n1 1 1 1 1 1 1 1\n"+
		"1777\n1777\n1\n1\n")
}

func TestEcsctlForwardsAPortUntilTheDeadline(t *testing.T) {
	t.Parallel()
	s := sharedCluster(t).Script(t, `box=$(ecsctl run -d --idle -l $GROUP $IMAGE)
ecsctl tasks show $box | grep -c ^Deadline
ecsctl exec $box sh -c 'echo hello >/tmp/index.html; httpd -p 127.0.0.1:8000 -h /tmp'
mkfifo lines; ecsctl forward $box 0:8000 0:8001 >lines &
{ read _ open _; read _ closed _; } <lines
curl -sS --noproxy '*' http://$open/; curl -s --noproxy '*' http://$closed/ || echo closed
ecsctl tasks deadline $box 1s | grep -c deadline
wait $!; echo $?`)
	s.Prints(t, "1\nhello\nclosed\n1\n1\n")
	if said := s.Errors.String(); !strings.Contains(said, "port 8001") || !strings.Contains(said, "paused at its deadline") {
		t.Errorf("got %q, want the closed port and the pause of the task", said)
	}
}

func TestEcsctlTopEndsProcessesOfAnExhaustedTask(t *testing.T) {
	t.Parallel()
	sharedCluster(t).Script(t, `box=$(ecsctl run -d --idle --pids-limit 64 -l $GROUP $IMAGE)
ecsctl exec -d -u 12 $box sleep 301
ecsctl exec $box sh -c 'echo kept >/tmp/f; while :; do sleep 300 >/dev/null 2>&1 & done' 2>&1 | grep -c "ecsctl top $box --kill"
read uid pid _ < <(ecsctl top $box | grep 'sleep 301$'); echo $uid
ecsctl top $box --kill 99999,$pid -s TERM 2>err; echo $? $(grep -c 'lists them' err)
while ecsctl top $box | grep -q 'sleep 301'; do sleep 0.01; done
for args in "--kill 1" "--kill sleep" "--kill=" "-s TERM" "--kill all -s NONE" aux "--kill all"; do
	ecsctl top $box $args 2>/dev/null; echo -n "$? "
done
while ecsctl top $box --json | grep -q pid; do sleep 0.01; done
ecsctl exec $box cat /tmp/f; ecsctl kill $box >/dev/null`,
	).Prints(t, "1\n12\n1 1\n1 2 2 2 1 2 0 kept\n")
}

func TestEcsctlExecSaysWhatACommandHasLacked(t *testing.T) {
	t.Parallel()
	sharedCluster(t).Script(t, `box=$(ecsctl run -d --idle -m 64m -l $GROUP $IMAGE)
ecsctl exec $box chown 12 /tmp 2>&1 | grep -c 'start the task with --cap-add CHOWN'
ecsctl exec -t $box chown 12 /tmp 2>&1 | grep -c 'start the task with --cap-add CHOWN'
ecsctl exec -u 12 $box touch /etc/f 2>&1 | grep -c 'try .* -u root'
ecsctl exec $box dd if=/dev/zero of=/dev/null bs=200M count=1 2>err; echo $? $(grep -c 'memory.*64 \?MiB' err)
ecsctl kill $box >/dev/null`,
	).Prints(t, "1\n1\n1\n137 1\n")
}

func TestASandboxInUseKeepsItsFilesAtItsDeadline(t *testing.T) {
	t.Parallel()
	s := sharedCluster(t).Script(t, `box=$(ecsctl run -d --idle -l $GROUP $IMAGE)
reach_deadline() { ecsctl tasks deadline $1 1s >/dev/null; ecsctl wait $1; }
ecsctl exec $box sh -c 'echo first >/tmp/notes'
mkfifo begun; ecsctl exec $box sh -c 'echo; sleep 600' >begun 2>cut & command=$!
read _ <begun
reach_deadline $box
wait $command || grep -c 'files are kept: it was paused at its deadline.*ecsctl resume' cut
ecsctl exec $box true 2>&1 | grep -c 'paused at its deadline.*ecsctl resume.*kept until'
ecsctl logs -f $box 2>&1 | grep -c 'paused at its deadline'
ecsctl tasks show $box | grep -cE '^Expires:.*in (1d|23h|24h)'
ecsctl resume $box >/dev/null
ecsctl exec $box sh -c 'echo second >>/tmp/notes'
ecsctl pause $box >/dev/null; ecsctl resume $box >/dev/null
ecsctl exec $box sh -c 'echo third >>/tmp/notes'
reach_deadline $box
ecsctl tasks show $box | grep -cE '^Expires:.*in (29|30)d'
ecsctl resume $box >/dev/null
ecsctl exec $box cat /tmp/notes
ends=$(ecsctl run -d --idle --on-deadline end -l $GROUP $IMAGE)
reach_deadline $ends
ecsctl run -d --idle --output /tmp -l $GROUP $IMAGE 2>&1 | grep -c 'warning: .* deleted at its deadline'`)
	s.Prints(t, "paused\n1\n1\n1\n1\npaused\n1\nfirst\nsecond\nthird\ndeadline_exceeded\n1\n")
}
