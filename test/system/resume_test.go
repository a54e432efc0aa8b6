//go:build full

package system

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/scale"
	"ecs/test/images"
)

// resumes is a cluster whose two agents have the same runtime.
type resumes struct {
	*cluster
	// direct is true if the agents start the sandboxes themselves, and false if Docker Engine does.
	direct bool
}

func TestResumedSandboxesAreLikeThoseNeverPaused(t *testing.T) {
	t.Parallel()
	harness.Prepare(t)
	if err := images.EnsureTree(t.Context(), harness.Engine); err != nil {
		t.Fatal(err)
	}
	runtimes := []string{"direct", "docker"}
	if inGVisor() {
		runtimes = []string{"docker"}
	}
	for _, runtime := range runtimes {
		t.Run(runtime, func(t *testing.T) {
			c := resumes{ownCluster(t, "--controls", "1", "--agents", "2", "--runtime", runtime), runtime == "direct"}
			t.Run("random operations", c.randomOperations)
			t.Run("hard links", c.hardLinks)
			if c.direct || scale.Of(false, true) {
				t.Run("a store of packages", c.storeOfPackages)
			}
			t.Run("broken files", c.brokenFiles)
		})
	}
}

func inGVisor() bool { return os.Getenv("ECS_TEST_ISOLATION") == "gvisor" }

// move moves a sandbox to the other agent. With direct starts, that agent has none of the sandbox's newest layers.
func (c resumes) move(t *testing.T, b box) {
	t.Helper()
	node := c.Task(0, b.ID()).Node
	c.wantSaid(t, 0, []string{"nodes", "drain", node}, "")
	if status, _, body := c.Call(0, http.MethodPost, "/v2/tasks/"+b.ID()+"/move", nil); status != http.StatusOK {
		t.Fatalf("move: got %d %s", status, body)
	}
	harness.Within(t, time.Minute, "the sandbox runs on the other agent", func() bool {
		now := c.Task(0, b.ID())
		return now.State == api.StateRunning && now.Node != node
	})
	c.wantSaid(t, 0, []string{"nodes", "undrain", node}, "")
}

// replaceByFork ends a sandbox, and returns a fork of it. The fork ends with the cluster at the latest.
func (b box) replaceByFork(t *testing.T) box {
	t.Helper()
	forks, err := b.Fork(t.Context(), api.ForkRequest{Count: 1})
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Kill(t.Context()); err != nil {
		t.Fatal(err)
	}
	return box{forks[0], b.client}
}

// randomOperations applies the same operations to two sandboxes, and interrupts only one of them in between.
func (c resumes) randomOperations(t *testing.T) {
	request := api.TaskRequest{Image: images.Tree, Capabilities: "docker"}
	if !c.direct { // Docker Engine's overlays cannot rename a directory of the image.
		request.Env = []string{"KEEP_DIRECTORIES=1", "VOLUMES=/srv/volume /var/new/volume"}
	}
	for seed := range scale.Of(1, 6) {
		request.SaveEvery = nil
		reference := c.openBox(t, request)
		request.SaveEvery = new(api.Duration(time.Second))
		subject := c.openBox(t, request)
		step := 1000 * seed
		compare := func(after string, changes int) {
			t.Helper()
			step++
			want := strings.Split(reference.sh(t, images.TraceTree(step, changes)), "\n")
			got := strings.Split(subject.sh(t, images.TraceTree(step, changes)), "\n")
			if diff := gocmp.Diff(want, got); diff != "" {
				t.Fatalf("step %d differs after %s (-never paused +resumed):\n%s", step, after, diff)
			}
		}
		interruptions := []struct {
			name string
			do   func()
		}{
			{"a pause", func() { subject.pause(t); subject.resume(t) }},
			{"a move", func() { c.move(t, subject) }},
			{"a fork", func() { subject = subject.replaceByFork(t) }},
			{"many saves and a pause", func() {
				for range 9 { // So many layers are merged.
					subject.commit(t, "saved")
					compare("a save", 5)
				}
				subject.pause(t)
				subject.resume(t)
			}},
		}
		random := rand.New(rand.NewPCG(uint64(seed), 0))
		compare("the start", 150)
		for range scale.Of(1, 5) {
			for _, i := range random.Perm(len(interruptions)) {
				interruptions[i].do()
				compare(interruptions[i].name, 60)
			}
		}
		// The next pair of sandboxes has hard links in its image.
		request.Image = reference.commit(t, fmt.Sprint("linked", seed)).Name
		if err := cmp.Or(reference.Kill(t.Context()), subject.Kill(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
}

func (c resumes) hardLinks(t *testing.T) {
	b := c.openBox(t, api.TaskRequest{})
	b.sh(t, "mkdir /d; echo 1 >/a; ln /a /b; ln /a /c; ln /a /d/e")
	for _, step := range []struct{ script, want string }{
		{"echo 2 >>/b; cat /a", "1 2"},
		// The changed file has no name left in the container's own layer.
		{"echo 3 >>/c; chmod 600 /c; rm /c", ""},
		{"cat /a; stat -c '%h %a' /a /b /d/e; mv /b /moved", "1 2 3 3 600 3 600 3 600"},
		{"rm /moved /d/e; stat -c %h /a", "1"},
		{"cat /a; stat -c %h /a", "1 2 3 1"},
	} {
		b.pause(t)
		b.resume(t)
		if got := strings.Join(strings.Fields(b.sh(t, step.script)), " "); got != step.want {
			t.Fatalf("%s: got %q, want %q", step.script, got, step.want)
		}
	}
}

// storeOfPackages makes many hard links, as pnpm and uv do. A resumed sandbox would exceed its disk limit if it copied
// them. They are too many to stay linked in a container of Docker Engine.
func (c resumes) storeOfPackages(t *testing.T) {
	b := c.openBox(t, api.TaskRequest{Resources: api.Resources{Disk: api.Size(scale.Of(16<<20, 600<<20))}})
	timed := func(what string, do func()) {
		began := time.Now()
		do()
		t.Logf("%s: %s", what, time.Since(began))
	}
	b.sh(t, fmt.Sprintf(`mkdir /store; cd /store; for i in $(seq %d); do
		mkdir $i; for j in $(seq 100); do echo $j >$i/$j; done; done; cp -al /store /modules`, scale.Of(25, 1000)))
	timed("first pause", func() { b.pause(t) })
	timed("resume", func() { b.resume(t) })
	b.sh(t, "echo changed >>/modules/7/7; head -c 12000000 /dev/zero >/ballast")
	timed("save after a change", func() { b.commit(t, "store") })
	b.sh(t, "rm /ballast /modules/8/8")
	timed("next save", func() { b.commit(t, "store") })
	timed("pause", func() { b.pause(t) })
	b.resume(t)
	const want = "7\nchanged\n1\n2\n"
	if got := b.sh(t, "cd /store; cat 7/7; stat -c %h 8/8 9/9"); c.direct && got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// brokenFiles damages what the start of a container relies on. Commands must then have the same results before a pause
// and after it.
func (c resumes) brokenFiles(t *testing.T) {
	const volumes = "rm -rf /srv/volume/* /var/new/volume; mv /var/new /var/old; "
	for _, tt := range []struct {
		name, script string
		// replaced is true if the damaged files do not come back as they were, so that only the resume is checked.
		replaced bool
	}{
		{name: "dangling links", script: "rm -r /work /tmp; ln -s /etc/mtab/x /work; ln -s missing /tmp; " +
			volumes + "ln -s /etc/passwd/x /var/new; sed -i s/^nobody/renamed/ /etc/passwd"},
		{name: "loops", script: "rm -r /work /tmp /etc/passwd; ln -s work /work; ln -s tmp /tmp; " +
			volumes + "ln -s new /var/new; ln -s passwd /etc/passwd"},
		{name: "files", script: "rm -r /work /tmp; touch /work /tmp; " + volumes + "touch /var/new; : >/etc/group"},
		{name: "deletions", script: "rm -r /work /tmp /etc/passwd /etc/group /etc/hosts /etc/mtab; " + volumes},
		{name: "links into /dev", script: "rm -r /tmp; ln -s /dev/shm /tmp; ln -sf /dev/zero /etc/group"},
		// Docker Engine would wait for the pipe when it reads the output, with or without a pause.
		{name: "pipes", script: "rmdir /work/out; cd /etc; rm passwd group hosts mtab; mkfifo passwd group hosts mtab",
			replaced: inGVisor()},
		{name: "directories", script: "cd /etc; rm passwd group hosts mtab; mkdir passwd group hosts mtab"},
		{name: "huge files", script: "truncate -s 2M /etc/passwd /etc/group; truncate -s 100M /etc/hosts"},
		{name: "a volume leads to /proc", script: volumes + "mkdir /var/new; ln -s /proc /var/new/volume"},
		{name: "a home with a zero byte", script: `printf 'root:x:0:0::/\0:/bin/sh\n' >/etc/passwd`},
		{name: "no /etc", script: "mv /etc /old; touch /etc", replaced: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := c.openBox(t, api.TaskRequest{Image: images.Tree, Capabilities: "docker", User: "nobody:nobody",
				Workdir: "/work", Outputs: []string{"/work/out"}, CreateOutputs: true})
			// Parts of the script fail, because each runtime has its own mount points.
			b.must(t, api.ExecRequest{Command: harness.Sh(tt.script + "\ntrue"), User: "0:0", Workdir: "/"})
			want := b.tryCommands(t)
			b.pause(t)
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			if _, err := b.Resume(ctx, 0); err != nil {
				t.Fatalf("resume: %v; the attempts: %+v", err, c.Task(0, b.ID()).Attempts)
			}
			if diff := gocmp.Diff(want, b.tryCommands(t)); diff != "" && !tt.replaced {
				t.Errorf("the commands differ (-before +after):\n%s", diff)
			}
		})
	}
}

// tryCommands returns the results of commands that need the sandbox's user, its working directory, both or neither.
func (b box) tryCommands(t *testing.T) (results []string) {
	const script = "id -u; pwd; stat -c '%N %F' /work /var/new /var/new/volume /etc/passwd /etc/group 2>&1"
	for _, request := range []api.ExecRequest{{}, {User: "0:0"}, {Workdir: "/"}, {User: "0:0", Workdir: "/"}} {
		request.Command = harness.Sh(script)
		got, err := b.Run(t.Context(), request)
		if err != nil {
			message, _, _ := strings.Cut(err.Error(), " (cid ")
			results = append(results, message)
		} else {
			results = append(results, got.Stdout.Data)
		}
	}
	return results
}
