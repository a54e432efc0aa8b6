//go:build engine || full

package integration

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"

	harness "ecs/test/harness/cluster"
)

// inScript runs a script in a new directory, with ecsctl in its PATH and the image in $image. It
// returns what the script has printed, on both streams, without the notice that appears if sending takes long.
func (c *cluster) inScript(t *testing.T, script string, env ...string) string {
	t.Helper()
	cmd := exec.Command("sh", "-c", script)
	cmd.Dir, cmd.Env = t.TempDir(), append(append(c.Env(), "PATH="+harness.Binaries+":"+os.Getenv("PATH"), "image="+harness.Busybox), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("the script ended with %v", err)
	}
	return sendingNotice.ReplaceAllString(string(out), "")
}

var sendingNotice = regexp.MustCompile(`ecsctl: sending \d+ files .*\n`)

// TestFilesArriveAlikeAtEverySize has each case with files that fit into the request, and with
// files that don't.
func TestFilesArriveAlikeAtEverySize(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	for name, tc := range map[string]struct{ script, want string }{
		"times and modes": {`mkdir -p project/closed; chmod 700 project/closed; mv fill project
			touch -d @1000.1 project/out.txt; touch -d @1000.2 project/in.txt; touch -d @2000 project/closed
			ecsctl run --file project:/project -w /project $image sh -c "stat -c '%a %Y' closed; stat -c %y out.txt in.txt"`,
			"700 2000\n1970-01-01 00:16:40.100000000 +0000\n1970-01-01 00:16:40.200000000 +0000\n"},
		"a directory as the target": {`ecsctl run --file fill:/tmp --file fill:/new/ --file fill:/etc/. $image ls /etc/fill /new/fill /tmp/fill`,
			"/etc/fill\n/new/fill\n/tmp/fill\n"},
		"links that lead out": {`mkdir repo shared; echo secret >shared/config; ln -s ../shared/config repo/config; mv fill repo
			ecsctl run --file repo:/src --output /src:./repo $image readlink /src/config 2>said; echo $?; grep -c -e --follow-links said; readlink repo/config
			ecsctl run --follow-links --file repo:/src $image cat /src/config`,
			"../shared/config\n0\n1\n../shared/config\nsecret\n"},
		"a directory that the image has": {`mkdir repo; mv fill repo; ecsctl run -u 4242 --file repo:/etc $image sh -c 'touch /etc/built; stat -c %u /etc /etc/passwd'`,
			"4242\n0\n"},
		"a target that is a link": {`ecsctl run --file fill:/bin/vi $image stat -c %F /bin/vi`, "regular file\n"},
		"a target that is mounted": {`echo 10.1.1.1 db >hosts; ecsctl run --network egress --file fill:/fill --file hosts:/etc/hosts $image cat /etc/hosts`,
			"10.1.1.1 db\n"},
		"a file in the way": {`mkdir repo; mv fill repo; ecsctl run --file repo:/etc/passwd $image true 2>said; echo $?; grep -c 'not a directory' said`, "125\n1\n"},
		"the same key with other input": {`run() { ecsctl run --key $key --file fill:/input $image true 2>said; echo $?; }
			run; touch fill; run; printf x >>fill; run; grep -ci 'key' said`, "0\n0\n125\n1\n"},
	} {
		for _, size := range []int{100, 400_000} {
			t.Run(fmt.Sprint(name, " ", size), func(t *testing.T) {
				if strings.Contains(tc.script, "--network egress") {
					needsNetwork(t)
				}
				if got := c.inScript(t, fmt.Sprintf("head -c %d /dev/urandom >fill\n%s", size, tc.script), "key="+rand.Text()); got != tc.want {
					t.Errorf("got\n%swant\n%s", got, tc.want)
				}
			})
		}
	}
}

func TestResultsArriveOrTheStatusSaysSo(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	for name, tc := range map[string]struct{ script, want string }{
		"a link of an earlier run": {`mkdir private; echo mine >private/a
			ecsctl run --output /out:./results $image ln -s private /out 2>/dev/null; echo $?
			ecsctl run --output /out:./results $image sh -c 'mkdir /out; echo theirs >/out/a'; cat private/a results/a`, "125\nmine\ntheirs\n"},
		"a result that is a link": {`ecsctl run --output /build/latest:./latest --output /report:. $image sh -c '
				mkdir -p /build/run1/logs; cd /build; echo one >run1/a; ln -s run1 latest; ln -s /build/run1/a run1/logs/b; ln -s build/latest/a /report'
			cat latest/a latest/logs/b report; readlink latest/logs/b`, "one\none\none\n../a\n"},
		"stdout": {`ecsctl run --output /a:- $image sh -c 'echo chatter; echo one >/a' 2>said | tar xO; cat said
			ecsctl run --output /a:/dev/fd/1 $image sh -c 'echo two >/a'`, "one\nchatter\ntwo\n"},
		"nothing was written": {`ecsctl run --output /out:results $image true; echo $?; ecsctl run --output /out $image sh -c 'exit 3' 2>/dev/null; echo $?; ls`,
			"ecsctl: the program left nothing at /out\n125\n3\n"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := c.inScript(t, tc.script); got != tc.want {
				t.Errorf("got\n%swant\n%s", got, tc.want)
			}
		})
	}
}

// TestFilesWaitForRoomOnTheNode gives the agents small disks for the files of tasks, until one of them
// has refused the files.
func TestFilesWaitForRoomOnTheNode(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("mounting a small filesystem needs root")
	}
	c := sharedCluster(t)
	dirs, err := filepath.Glob(filepath.Join(c.Dir, "*", "data", "files"))
	if err != nil || len(dirs) != len(c.Agents()) {
		t.Fatalf("got the directories %v, %v, want one for each agent", dirs, err)
	}
	freeCapacity := sync.OnceFunc(func() {
		for _, dir := range dirs {
			if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
				t.Error(err)
			}
		}
	})
	defer freeCapacity()
	for _, dir := range dirs {
		if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=8m"); err != nil {
			t.Fatal(err)
		}
	}
	refusals := make(chan string, 100)
	proxy := c.Proxy()
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.Request.Method == http.MethodPut && r.StatusCode != http.StatusOK {
			refusals <- fmt.Sprint(r.StatusCode, " ", r.Header.Get("Retry-After"))
			freeCapacity()
		}
		return nil
	}
	watched := c.Serve(t, proxy)
	got := c.inScript(t, `head -c 5000000 /dev/urandom >big; ecsctl run --file big:/big $image wc -c /big`, "ECS_ENDPOINT="+watched.URL)
	if !strings.HasSuffix(got, "5000000 /big\n") || len(refusals) != 1 || <-refusals != "503 10" {
		t.Errorf("got %q, want the task to run after one 503 with Retry-After", got)
	}
}
