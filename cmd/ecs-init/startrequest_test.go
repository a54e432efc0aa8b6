//go:build engine || full

package main

import (
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
)

func TestRefusedStartRequests(t *testing.T) {
	with := func(o initwire.StartRequest, change func(*initwire.StartRequest)) initwire.StartRequest {
		change(&o)
		return o
	}
	asApp := func(o *initwire.StartRequest) { o.User = "app" }
	for name, c := range map[string]struct {
		request initwire.StartRequest
		want    initwire.FailKind
		errno   int
	}{
		"nothing":             {startRequest(), initwire.NoCommand, 0},
		"empty":               {startRequest(""), initwire.NoCommand, 0},
		"not in PATH":         {startRequest("nosuch"), initwire.NoCommand, int(unix.ENOENT)},
		"no such path":        {startRequest("/no/such"), initwire.NoCommand, int(unix.ENOENT)},
		"no interpreter":      {startRequest("orphan"), initwire.NoCommand, int(unix.ENOENT)},
		"a directory":         {startRequest("/tmp"), initwire.NotExecutable, int(unix.EISDIR)},
		"no program":          {startRequest("text"), initwire.NotExecutable, int(unix.ENOEXEC)},
		"mode":                {startRequest("/bin/secret"), initwire.NotExecutable, int(unix.EACCES)},
		"mode in PATH":        {with(startRequest("secret"), asApp), initwire.NotExecutable, int(unix.EACCES)},
		"long command":        {startRequest(strings.Repeat("\x7f", 60_000)), initwire.NoCommand, int(unix.ENOENT)},
		"long argument":       {startRequest("echo", strings.Repeat("x", 200_000)), initwire.BadArg, int(unix.E2BIG)},
		"user":                {with(startRequest("true"), func(o *initwire.StartRequest) { o.User = "nobody" }), initwire.BadUser, 0},
		"group":               {with(startRequest("true"), func(o *initwire.StartRequest) { o.User = "app:none" }), initwire.BadUser, 0},
		"reserved uid":        {with(startRequest("true"), func(o *initwire.StartRequest) { o.User = "2147483000" }), initwire.BadUser, 0},
		"reserved gid":        {with(startRequest("true"), func(o *initwire.StartRequest) { o.User = "0:2147483000" }), initwire.BadUser, 0},
		"reserved by name":    {with(startRequest("true"), func(o *initwire.StartRequest) { o.User = "hide" }), initwire.BadUser, 0},
		"reserved further":    {with(startRequest("true"), func(o *initwire.StartRequest) { o.Groups = []string{"2147483000"} }), initwire.BadUser, 0},
		"uid too large":       {with(startRequest("true"), func(o *initwire.StartRequest) { o.User = "2147483648" }), initwire.BadUser, 0},
		"uid below 0":         {with(startRequest("true"), func(o *initwire.StartRequest) { o.User = "-1" }), initwire.BadUser, 0},
		"relative workdir":    {with(startRequest("true"), func(o *initwire.StartRequest) { o.Workdir = "tmp" }), initwire.BadWorkdir, 0},
		"workdir is a file":   {with(startRequest("true"), func(o *initwire.StartRequest) { o.Workdir = "/etc/passwd" }), initwire.BadWorkdir, int(unix.ENOTDIR)},
		"workdir in a file":   {with(startRequest("true"), func(o *initwire.StartRequest) { o.Workdir = "/etc/passwd/x" }), initwire.BadWorkdir, int(unix.ENOTDIR)},
		"file over directory": {with(startRequest("true"), func(o *initwire.StartRequest) { o.Files = []initwire.File{{Path: "/etc"}} }), initwire.BadFile, int(unix.EISDIR)},
		"file in /.ecs":       {with(startRequest("true"), func(o *initwire.StartRequest) { o.Files = []initwire.File{{Path: "/.ecs/x"}} }), initwire.BadFile, int(unix.EROFS)},
		"rlimit":              {with(startRequest("true"), func(o *initwire.StartRequest) { o.Rlimits = []initwire.Rlimit{{Resource: 99}} }), initwire.BadLimit, int(unix.EINVAL)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := run(t, c.request)
			if s.failed == nil || s.started != nil || s.exit != nil {
				t.Fatalf("got %+v, started %v, want %s", s.exit, s.started, c.want)
			}
			if s.failed.Reason != c.want || s.failed.Errno != c.errno || s.failed.Text == "" {
				t.Errorf("got %+v, want %s and %d", *s.failed, c.want, c.errno)
			}
			t.Log(s.failed.Text)
		})
	}
}

// PID 1 forwards a start request before it parses it.
func TestDamagedRequestIsRefused(t *testing.T) {
	c := start(t)
	s := c.accept(initwire.Position{})
	if err := s.w.Pass(initwire.Frame{Kind: initwire.KindStartRequest, Payload: []byte{9}}); err != nil {
		t.Fatal(err)
	}
	if s.finish(); s.failed == nil || s.failed.Reason != initwire.BadOther {
		t.Errorf("got %+v, %+v, want a failure", s.failed, s.exit)
	}
	c.done(s)
}

// TestStartRequests checks how programs see their start requests.
func TestStartRequests(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*initwire.StartRequest)
		script string
		want   string
	}{
		"root":            {func(o *initwire.StartRequest) {}, "id -u; id -G; echo $HOME $PATH", "0\n0 50\n/root " + defaultPath + "\n"},
		"name":            {func(o *initwire.StartRequest) { o.User = "app" }, "id -u; id -G; echo $HOME", "1000\n100 29 44\n/home/app\n"},
		"number":          {func(o *initwire.StartRequest) { o.User = "1001" }, "id -u; id -G; echo $HOME", "1001\n101 29\n/home/last\n"},
		"unknown":         {func(o *initwire.StartRequest) { o.User = "4242" }, "id -u; id -G; echo $HOME", "4242\n0\n/\n"},
		"name:group":      {func(o *initwire.StartRequest) { o.User = "app:staff" }, "id -u; id -G", "1000\n50\n"},
		"uid:gid":         {func(o *initwire.StartRequest) { o.User = "7:8" }, "id -u; id -G", "7\n8\n"},
		"further groups":  {func(o *initwire.StartRequest) { o.User, o.Groups = "7", []string{"video", "99"} }, "id -u; id -G", "7\n0 44 99\n"},
		"own HOME":        {func(o *initwire.StartRequest) { o.Env = []string{"HOME=/x", "A=b c"} }, "echo $HOME $A", "/x b c\n"},
		"workdir":         {func(o *initwire.StartRequest) { o.Workdir = "/tmp" }, "pwd", "/tmp\n"},
		"workdir of root": {func(o *initwire.StartRequest) { o.Workdir, o.User = "/srv/deep", "app" }, "pwd; busybox stat -c %a:%u .", "/srv/deep\n755:0\n"},
		"umask":           {func(o *initwire.StartRequest) { o.Umask = 0o027 }, "umask", "0027\n"},
		"own name":        {func(o *initwire.StartRequest) {}, "grep -c \"^127.0.0.1\t$(hostname)$\" /etc/hosts; head -n 1 /etc/passwd", "1\nroot:x:0:0:root:/root:/bin/sh\n"},
		"oom":             {func(o *initwire.StartRequest) { o.OOMScoreAdj = 100 }, "cat /proc/self/oom_score_adj", "100\n"},
		"rlimit": {func(o *initwire.StartRequest) {
			o.Rlimits = []initwire.Rlimit{{Resource: unix.RLIMIT_NOFILE, Soft: 50, Hard: 60}}
		}, "ulimit -n; ulimit -Hn", "50\n60\n"},
		"file": {func(o *initwire.StartRequest) {
			o.Files = []initwire.File{{Path: "/a/b", Mode: 0o640, Content: []byte("text")}}
		}, "cat /a/b; busybox stat -c ' %a:%u:%g' /a/b", "text 640:0:0\n"},
		"file of the user": {func(o *initwire.StartRequest) {
			o.User, o.Files = "app", []initwire.File{{Path: "/tmp/f", Mode: 0o600, Content: []byte("x")}}
		}, "cat /tmp/f; busybox stat -c ' %a:%u:%g' /tmp/f", "x 600:1000:100\n"},
		"file beyond user": {func(o *initwire.StartRequest) {
			o.User, o.Files = "app", []initwire.File{{Path: "/etc/f", Mode: 0o600, Content: []byte("x")}}
		}, "cat /etc/f; busybox stat -c ' %a:%u:%g' /etc/f", "x 600:1000:100\n"},
		"workdir of files": {func(o *initwire.StartRequest) {
			o.User, o.Workdir, o.Files = "app", "/w/deep", []initwire.File{{Path: "/w/deep/f", Content: []byte("x")}}
		}, "cat f; busybox stat -c ' %a:%u:%g' . ..; echo new >f2", "x 755:1000:100\n 755:1000:100\n"},
		"stderr of the user": {func(o *initwire.StartRequest) { o.User = "app" }, "echo x > /dev/stderr && echo ok", "ok\n"},
		"no privileges":      {func(o *initwire.StartRequest) { o.User = "app" }, "grep -E 'Cap|NoNew' /proc/self/status", noCaps},
		"no privileges root": {func(o *initwire.StartRequest) {}, "grep -E 'Cap|NoNew' /proc/self/status", noCaps},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := shell(c.script)
			c.change(&o)
			s := run(t, o)
			if s.failed != nil || s.stdout.String() != c.want {
				t.Errorf("got %q, %q, %+v, want %q", s.stdout.String(), s.stderr.String(), s.failed, c.want)
			}
		})
	}
}

const noCaps = "CapInh:\t0000000000000000\nCapPrm:\t0000000000000000\nCapEff:\t0000000000000000\n" +
	"CapBnd:\t00000000000001eb\nCapAmb:\t0000000000000000\nNoNewPrivs:\t1\n"

func TestKeptCapabilities(t *testing.T) {
	set, err := initwire.CapSet([]string{"CHOWN", "NET_RAW"})
	if err != nil {
		t.Fatal(err)
	}
	for user, want := range map[string]string{
		"":    "CapInh:\t0000000000000000\nCapPrm:\t0000000000002001\nCapEff:\t0000000000002001\nCapBnd:\t00000000000421eb\nCapAmb:\t0000000000000000\n",
		"app": "CapInh:\t0000000000000000\nCapPrm:\t0000000000000000\nCapEff:\t0000000000000000\nCapBnd:\t00000000000421eb\nCapAmb:\t0000000000000000\n",
	} {
		o := shell("grep Cap /proc/self/status")
		o.User, o.Caps = user, set
		if s := run(t, o, keeping("CHOWN", "NET_RAW", "SYS_CHROOT")); s.failed != nil || s.stdout.String() != want {
			t.Errorf("user %q: got %q, %+v, want %q", user, s.stdout.String(), s.failed, want)
		}
	}
}

// A program gets no new privileges even if the engine has forgotten to forbid them.
func TestNoNewPrivilegesWithoutTheEngine(t *testing.T) {
	s := run(t, shell("grep NoNew /proc/self/status"), func(c *exec.Cmd) { c.Env = append(c.Env, privilegesEnv+"=1") })
	if s.stdout.String() != "NoNewPrivs:\t1\n" {
		t.Errorf("got %q, %+v", s.stdout.String(), s.failed)
	}
}
