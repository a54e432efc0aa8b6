package gce

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// programs are functions in place of the programs that would reach beyond the directory of a guest. Files
// in it are the metadata and the bucket. The first pause ends the boot.
const programs = `
curl() {
	local url=${*: -1}
	case $url in
	*/setup%2F*) cat >/dev/null; cp uploaded "${*: -2:1}" ;;
	*/storage/*) cat >/dev/null ;;
	*) cat "metadata/${url##*/}" 2>/dev/null || : ;;
	esac
}
dpkg() { :; }; busctl() { :; }; journalctl() { echo 'bad daemon.json'; }; tar() { :; }; sync() { :; }; sleep() { exit 9; }
ecsctl() { touch joined; }
command() { [ "$2" = curl ] || [ -e "$2" ]; }
apt-get() {
	echo "$*" >>apt
	cp etc/docker/daemon.json seen 2>/dev/null || echo '{}' >seen
	[[ $* != *satisfy* || ! -e old-distribution ]] && [ ! -e no-mirror ] || { echo 'E: not found'; return 100; }
}
systemctl() { if [ "$1" = is-system-running ]; then cat state; else [ ! -e broken-engine ]; fi; }
runsc() { echo "$*" >registered; }
docker() { echo host-uds; [[ $1 != run || ! -e broken-gvisor ]]; }
timeout() { if [ "$1" = 120 ]; then "${@:2}"; else env timeout "$@"; fi; }
`

// guest is a directory in which the start-up script runs.
type guest struct {
	t       *testing.T
	dir     string
	limit   int    // seconds
	console string // of the last boot
}

func newGuest(t *testing.T, setup Setup, files ...string) *guest {
	g := &guest{t: t, dir: t.TempDir(), limit: 60}
	attributes := map[string]string{"ecs-packages": "bucket/1.0", "ecs-role": roleAgent, "id": "42"}
	attributes[attributeDocker] = new(Deployment).dockerSettings()
	setup.addAttributes(attributes)
	for key, value := range attributes {
		g.write("metadata/"+key, value)
	}
	g.write("uploaded", string(setup.text))
	for _, name := range append(files, "var/log/other") {
		g.write(name, "{}")
	}
	return g
}

func (g *guest) write(name, text string) {
	file := filepath.Join(g.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
		g.t.Fatal(err)
	}
}

func (g *guest) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(g.dir, name))
	return string(text)
}

// boot runs the start-up script, and returns whether the machine has joined and the failure that it reports.
func (g *guest) boot() (joined bool, failure *SetupFailure) {
	g.t.Helper()
	local := strings.NewReplacer("/etc/", "etc/", "/var/", "var/", fmt.Sprint("limit=", setupLimit.Seconds()),
		fmt.Sprint("limit=", g.limit))
	ctx, cancel := context.WithTimeout(g.t.Context(), time.Minute)
	defer cancel()
	boot := exec.CommandContext(ctx, "bash", "-c", programs+local.Replace(startupScript))
	boot.Dir, boot.WaitDelay, boot.Stdin = g.dir, 10*time.Second, strings.NewReader("input\n")
	boot.Env = append(os.Environ(), "GCE_METADATA_HOST=127.0.0.1:1", "ECS_GOOGLE_ENDPOINT=http://127.0.0.1:1", "TMPDIR="+g.dir)
	out, err := boot.CombinedOutput()
	g.console = string(out)
	failure = failureIn(g.console, &Instance{Name: "guest", id: 42})
	if err != nil && failure == nil {
		g.t.Fatalf("%v: %s", err, out)
	}
	return os.Remove(filepath.Join(g.dir, "joined")) == nil, failure
}

func script(text string) Setup { return Setup{text: []byte("#!/bin/bash -e\n" + text)} }

func TestANewEngineUsesGooglesMirror(t *testing.T) {
	for existing, want := range map[string]string{"unrelated": "https://mirror.gcr.io", "dockerd": "", "etc/docker/daemon.json": ""} {
		g := newGuest(t, Setup{}, existing)
		g.boot()
		var settings struct {
			Mirrors []string `json:"registry-mirrors"`
		}
		if err := json.Unmarshal([]byte(g.read("seen")), &settings); err != nil || strings.Join(settings.Mirrors, " ") != want {
			t.Errorf("with the file %s: the installation saw %q, %v; want the mirror %q", existing, g.read("seen"), err, want)
		}
	}
}

func TestDockersBridgesAvoidTheRangesOfACompany(t *testing.T) {
	for more, want := range map[string]string{"": "[]", inOwnSubnet: "[{198.18.0.0/15 18}]", `, "internal": true`: "[{198.18.0.0/15 18}]"} {
		var settings struct {
			Pools []struct {
				Base string
				Size int
			} `json:"default-address-pools"`
		}
		err := json.Unmarshal([]byte(deployment(t, more).dockerSettings()), &settings)
		if got := fmt.Sprint(settings.Pools); err != nil || got != want {
			t.Errorf("%s: got the pools %s, %v, want %s", more, got, err, want)
		}
	}
}

func TestTheScriptRunsOnceBeforeThePackages(t *testing.T) {
	// The background process ends with the directory.
	g := newGuest(t, script(`[ ! -e apt ]; echo "$ECS_ROLE$(cat)" >>runs; while [ -e runs ]; do sleep 0.1; done &`))
	for range 2 {
		if joined, failure := g.boot(); !joined || g.read("runs") != "agent\n" {
			t.Fatalf("got joined %t, %v and the runs %q, want one without input", joined, failure, g.read("runs"))
		}
	}
}

func TestAScriptMayMountADiskForECSAndAddToDockersSettings(t *testing.T) {
	g := newGuest(t, script(`rm -rf var/lib/ecs; mkdir var/lib/ecs; grep mirror etc/docker/daemon.json`))
	if joined, failure := g.boot(); !joined {
		t.Errorf("the machine has not joined: %v", failure)
	}
}

// Google's images with rsyslog send each line to the serial port a second time, sooner or later:
// see 90-google.conf of GoogleCloudPlatform/guest-configs.
func TestAReportMayReachTheSerialPortTwice(t *testing.T) {
	g := newGuest(t, script(`printf 'a\na\nb: c\n'; false`))
	g.boot()
	doubled := ""
	for line := range strings.Lines(g.console) {
		doubled += line + "Jan  5 10:00:00 guest runner[1]: " + line
	}
	for _, console := range []string{doubled, g.console + g.console} {
		if f := failureIn(console, &Instance{id: 42}); f == nil || strings.Join(f.Output, ",") != "a,a,b: c" {
			t.Errorf("got %v from\n%s", f, console)
		}
	}
}

func TestAScriptThatRebootsRunsAgain(t *testing.T) {
	g := newGuest(t, script(`if [ -e driver ]; then touch rest; else touch driver; echo stopping >state; fi`))
	for _, want := range []bool{false, true} {
		if joined, failure := g.boot(); joined != want || failure != nil {
			t.Fatalf("got joined %t and %v, want %t", joined, failure, want)
		}
		g.write("state", "starting")
	}
	g = newGuest(t, script(`echo stopping >state`))
	for range 4 {
		g.boot()
	}
	if _, failure := g.boot(); failure == nil || !strings.Contains(failure.Reason, "rebooted") {
		t.Errorf("got %v for a script that always reboots", failure)
	}
}

func TestAFailedSetupKeepsTheMachineOut(t *testing.T) {
	gvisor := Setup{GVisor: true}
	for _, c := range []struct {
		setup        Setup
		file         string
		limit        int
		reason, last string
	}{
		{script("seq 9999; printf 'no disk' >&2; exit 3"), "none", 60, "exit status 3", "no disk"},
		{script("head -c 99999 /dev/zero | tr '\\0' x; exit 124"), "none", 60, "exit status 124", strings.Repeat("x", 300)},
		{script("echo 'ecs: setup 42 begins: '; false"), "none", 60, "exit status 1", "ecs: setup 42 begins: "},
		{script("exec sleep 50"), "none", 1, "not ended within 1 seconds", ""},
		{script("touch broken-engine"), "none", 60, "Docker Engine does not start", "bad daemon.json"},
		{gvisor, "no-mirror", 0, "can't install the packages", "E: not found"},
		{gvisor, "old-distribution", 60, "use Debian 13", "E: not found"},
		{gvisor, "broken-gvisor", 60, "gVisor does not work", "host-uds"},
	} {
		g := newGuest(t, c.setup, c.file)
		g.limit = c.limit
		joined, f := g.boot()
		if joined || f == nil || !strings.Contains(f.Reason, c.reason) || len(f.Output) > 20 || c.last != "" &&
			slices.Index(f.Output, c.last) != len(f.Output)-1 {
			t.Errorf("got joined %t and %v, want %q after the line %q", joined, f, c.reason, c.last)
		}
	}
}

func TestGVisorIsInstalledUnlessItIsThere(t *testing.T) {
	for _, there := range []bool{false, true} {
		g := newGuest(t, Setup{GVisor: true})
		if there {
			g.write("runsc", "")
		}
		joined, failure := g.boot()
		if !joined || strings.Contains(g.read("apt"), "runsc") == there ||
			g.read("registered") != "install -- --host-uds=open --overlay2=none --network=host\n" {
			t.Errorf("with runsc %t: got joined %t, %v, the flags %q, and apt %s", there, joined, failure,
				g.read("registered"), g.read("apt"))
		}
	}
}
