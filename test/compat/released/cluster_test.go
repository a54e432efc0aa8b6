//go:build full

package released

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"ecs/control/state"
	"ecs/ops/devcluster"
	"ecs/proto/api"
	"ecs/test/compat/installed"
	"ecs/test/compat/released/releases"
	"ecs/test/harness/internet"
	"ecs/test/harness/lock"
	"ecs/test/harness/ports"
	"ecs/test/harness/programs"
	"ecs/test/images"
)

var everything = flag.Bool("all", false, "start the killed cluster of every release, and not only of the oldest and the latest")

// The programs of this version must continue with the files of a released cluster that
// was killed, and ecsctl must be able to manage it.
func TestKilledClusterGoesOn(t *testing.T) {
	// Its containers are labelled with the cluster's name, which is always the same.
	unlock, err := lock.Take(t.Context(), "released")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(unlock)
	demoImage(t.Context(), t)
	programs := build(t)
	all := releases.All()
	for i, r := range all {
		if *everything || i == 0 || i == len(all)-1 {
			t.Run(r.Number, func(t *testing.T) { goOn(t, release(r), programs) })
		}
	}
}

func goOn(t *testing.T, r release, programs string) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	events := receiveWebhooks(t)
	if r.LogVersion >= state.LogVersionBackups {
		checkStoredBackup(t, r, programs)
	}
	c := revive(t, r, programs)
	c.untilReady(ctx, t)
	c.checkTasks(ctx, t)
	c.checkKeys(ctx, t)
	c.checkOutput(ctx, t)
	if r.has(contextsFile) {
		c.checkContexts(t)
	}
	if r.LogVersion >= state.LogVersionKeyLifetimes {
		c.checkKeyLifetimes(t)
		c.checkAccessRules(ctx, t)
		c.checkEarlierAttempts(ctx, t)
	}
	if r.has(backupFile) {
		c.ecsctl(t, "cluster", "backup", "test", c.backup, "--key", c.backupKey)
	}
	c.checkUnfinished(ctx, t)
	c.checkWaiting(ctx, t)
	if r.has(batchesFile) {
		c.checkBatches(ctx, t)
		c.checkWebhooks(ctx, t, events)
	}
	if r.has(e2bFile) {
		c.checkE2BToken(ctx, t)
		c.checkE2B(t)
	}
	if r.has(layersFile) {
		c.checkLayers(ctx, t)
	}
	if r.has(pausedFile) {
		c.checkMovedResults(ctx, t)
		c.checkImages(ctx, t)
		c.checkTemplate(ctx, t)
		c.checkLogin(ctx, t)
		c.checkPaused(ctx, t)
		c.checkHosts(ctx, t)
	}
	if r.LogVersion >= state.LogVersionSchedules {
		c.checkNamedBatch(ctx, t)
		c.checkSchedule(ctx, t)
	}
	if r.LogVersion >= state.LogVersionRunningSaves {
		c.checkPeriodicSave(ctx, t)
	}
	if r.LogVersion >= state.LogVersionIdentity {
		c.checkIdentity(ctx, t)
	}
	if r.has(settingsFile) {
		c.checkSettings(ctx, t)
		c.checkUsage(ctx, t)
	}
	c.checkCopied(ctx, t)
	if r.has(pausedFile) {
		c.checkRevocation(ctx, t) // after the others, which test the old log version
	}
	c.ecsctl(t, "dev", "add", "--dir", c.dir, "--agents", "1")
	c.ecsctl(t, "dev", "status", "--dir", c.dir)
	c.ecsctl(t, "dev", "remove", "--dir", c.dir, "a3")
	c.end(t)
}

// checkStoredBackup restores the backup in the object store to a control node, and verifies the layers and results in the store.
func checkStoredBackup(t *testing.T, r release, programs string) {
	t.Helper()
	test := exec.Command(filepath.Join(programs, "ecsctl"), "cluster", "backup", "test", storeURL(r.unpack(t)), "--key", r.path(backupKey))
	if out, err := test.CombinedOutput(); err != nil || !bytes.Contains(out, []byte("is good: a control node was ready")) {
		t.Errorf("the backup in the store cannot be restored: %v\n%s", err, out)
	}
}

// demoImage creates the image that the cluster's tasks use. It removes it afterwards
// unless it existed before.
func demoImage(ctx context.Context, t *testing.T) {
	t.Helper()
	engine, err := client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation())
	if err != nil {
		t.Fatal(err)
	}
	_, missing := engine.ImageInspect(ctx, images.Demo)
	t.Cleanup(func() {
		if missing != nil {
			if _, err := engine.ImageRemove(context.Background(), images.Demo, image.RemoveOptions{PruneChildren: true}); err != nil {
				t.Error(err)
			}
		}
		engine.Close()
	})
	if err := images.EnsureDemo(ctx, engine); err != nil {
		t.Fatalf("no engine or no image: %v\nrun: test/scripts/setup/engine.sh up", err)
	}
}

// revived is the killed cluster with daemons of this version.
type revived struct {
	devRecord
	from              release
	by                time.Duration // added to all its times
	dir, programs     string
	backup, backupKey string // paths
	daemons           map[string]*exec.Cmd
	endpoint          string // the URL of one control node
	http              *http.Client
	client            *api.Client
	internet          *internet.Internet // all that tasks with a list of hosts can reach
}

// build makes the programs of this version, and gives their directory.
func build(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := programs.Install(t.Context(), dir, programs.All...); err != nil {
		t.Fatal(err)
	}
	return dir
}

// revive starts the killed cluster in another directory and with other ports.
func revive(t *testing.T, r release, programs string) *revived {
	t.Helper()
	c := &revived{from: r, dir: r.unpack(t), programs: programs, daemons: make(map[string]*exec.Cmd)}
	c.by = time.Since(lastMoment(r.read(t, "tasks.json"))).Truncate(time.Second) - 2*time.Second
	t.Setenv("XDG_CONFIG_HOME", t.TempDir()) // ecsctl must not touch the developer's contexts
	var contexts []string
	if r.has(contextsFile) {
		contexts = append(contexts, r.installContexts(t))
	}
	addresses := relocate(t, c.dir, contexts...)
	c.devRecord = readCluster(t, c.dir)
	c.backup, c.backupKey = r.path(backupFile), r.path(backupKey)
	if !c.certified(t) {
		authority := c.renewAuthority(t)
		c.certify(t)
		if r.has(backupFile) {
			c.renewBackup(t, authority)
		}
	}
	installed.NameLocalImages(t, c.dir)
	// The oldest cluster keeps its other settings, to show that the files of an earlier `ecsctl dev up` still work.
	scheme, transport := "http://", &http.Transport{ForceAttemptHTTP2: true}
	if r.Number != releases.All()[0].Number {
		scheme, transport.TLSClientConfig = "https://", c.makeInstallation(t, contexts)
	}
	if r.has(pausedFile) {
		var err error
		c.internet, err = internet.Start()
		must(t, "start servers for the sandboxes", err)
		t.Cleanup(func() { must(t, "stop the servers", c.internet.Close()) })
		installed.ChangeAgents(t, c.dir, c.internet.AgentSettings())
	}
	c.http = &http.Client{Transport: transport}
	var endpoints []string
	for _, n := range c.Nodes {
		if n.Role == api.NodeControl {
			transplant(t, filepath.Join(c.dir, n.Name, "data"), c.by, addresses)
			endpoints = append(endpoints, scheme+n.HTTP)
		}
	}
	c.endpoint = endpoints[0]
	var err error
	if c.client, err = api.New(endpoints, c.Key, c.Secret, api.WithTransport(transport)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.client.Close)
	t.Cleanup(func() { c.kill(t) })
	if r.has(layersFile) {
		r.installLayers(t)
	}
	for _, n := range c.Nodes {
		if n.Role == api.NodeAgent {
			reboot(t, filepath.Join(c.dir, n.Name, "data"))
			c.start(t, n.Name, "ecs-fence", "fence")
		}
		c.start(t, n.Name, "ecs-"+n.Role, "config")
	}
	return c
}

// makeInstallation switches the cluster and the files with its contexts to TLS, and the agents to the default runtime.
func (c *revived) makeInstallation(t *testing.T, contexts []string) *tls.Config {
	t.Helper()
	installed.UseDefaultRuntime(t, c.dir)
	trust := devcluster.Status{CACert: installed.UseTLS(t, c.dir)}
	t.Setenv("SSL_CERT_FILE", trust.CACert) // for ecsctl and Python
	for _, file := range contexts {
		text, err := os.ReadFile(file)
		must(t, "change the contexts", errors.Join(err, os.WriteFile(file, bytes.ReplaceAll(text, []byte("http://"), []byte("https://")), 0o600)))
	}
	return &tls.Config{RootCAs: trust.Roots()}
}

var (
	address = regexp.MustCompile(`127\.0\.0\.1:\d+`)
	// recordedIn matches the directories in which the releases' clusters were created.
	recordedIn = regexp.MustCompile(`/tmp/(rel|ecs-record)/dev`)
)

// relocate replaces the cluster's old directory and ports in all its files and in further
// ones. It returns a map from the old to the new addresses.
func relocate(t *testing.T, dir string, files ...string) map[string]string {
	t.Helper()
	files = append(files, filepath.Join(dir, "cluster.json"))
	for _, pattern := range []string{"*/*.yaml", "*/data/peers", "*/data/controls"} {
		found, err := filepath.Glob(filepath.Join(dir, pattern))
		if err != nil || len(found) == 0 {
			t.Fatalf("no %s: %v", pattern, err)
		}
		files = append(files, found...)
	}
	free, err := devcluster.FreePorts(25, ports.For(t))
	if err != nil {
		t.Fatal(err)
	}
	moved := make(map[string]string)
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		text = address.ReplaceAllFunc(recordedIn.ReplaceAllLiteral(text, []byte(dir)), func(a []byte) []byte {
			if moved[string(a)] == "" {
				moved[string(a)] = fmt.Sprintf("127.0.0.1:%d", free[len(moved)])
			}
			return []byte(moved[string(a)])
		})
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return moved
}

// start starts a daemon like `ecsctl dev up`, which finds it by its command line.
func (c *revived) start(t *testing.T, node, program, config string) {
	t.Helper()
	name := map[string]string{"config": "daemon.log", "fence": "fence.log"}[config]
	log, err := os.Create(filepath.Join(c.dir, node, name))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command(filepath.Join(c.programs, program), "--config", filepath.Join(c.dir, node, config+".yaml"))
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := devcluster.StartAmong(len(c.Nodes), cmd); err != nil {
		t.Fatal(err)
	}
	c.daemons[node+" "+program] = cmd
}

// end stops the cluster with ecsctl. Every daemon must end normally, and nothing may be
// left.
func (c *revived) end(t *testing.T) {
	t.Helper()
	c.ecsctl(t, "dev", "down", "--dir", c.dir)
	for name, cmd := range c.daemons {
		if err := cmd.Wait(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		delete(c.daemons, name)
	}
	if _, err := os.Stat(c.dir); err == nil {
		t.Errorf("%s is still there", c.dir)
	}
	for _, list := range [][]string{{"ps", "-aq"}, {"network", "ls", "-q"}} {
		out, err := exec.Command("docker", append(list, "--filter", "label=ecs.cluster="+c.Cluster)...).Output()
		if err != nil || len(out) > 0 {
			t.Errorf("docker %s: left behind: %s %v", list[0], out, err)
		}
	}
}

// kill ends the processes that a failed test left running, and shows the logs.
func (c *revived) kill(t *testing.T) {
	if len(c.daemons) == 0 {
		return
	}
	logs, _ := filepath.Glob(filepath.Join(c.dir, "*", "*.log"))
	for _, name := range logs {
		text, _ := os.ReadFile(name)
		t.Logf("--- %s\n%s", name, text[max(0, len(text)-3000):])
	}
	if out, err := c.try("dev", "down", "--dir", c.dir); err != nil {
		t.Errorf("dev down: %v\n%s", err, out)
	}
	for _, cmd := range c.daemons {
		_ = cmd.Process.Kill() // usually it has ended already
		_ = cmd.Wait()
	}
}

// try runs ecsctl and returns all that it prints.
func (c *revived) try(args ...string) (string, error) {
	out, err := exec.Command(filepath.Join(c.programs, "ecsctl"), args...).CombinedOutput()
	return string(out), err
}

func (c *revived) ecsctl(t *testing.T, args ...string) {
	t.Helper()
	if out, err := c.try(args...); err != nil {
		t.Fatalf("ecsctl %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// until checks every 100 ms until missing returns "".
func until(ctx context.Context, t *testing.T, missing func() string) {
	t.Helper()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		what := missing()
		if what == "" {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatalf("%v: %s", ctx.Err(), what)
		}
	}
}

func (c *revived) untilReady(ctx context.Context, t *testing.T) {
	t.Helper()
	until(ctx, t, func() string {
		nodes, err := c.client.Nodes(ctx)
		if err != nil {
			return err.Error()
		}
		for _, n := range nodes {
			if n.Status != "ready" || n.Unfit != "" || n.Version == c.from.Commit {
				return fmt.Sprintf("agent %s is not back: %+v", n.Name, n)
			}
		}
		return ""
	})
}
