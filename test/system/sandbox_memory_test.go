//go:build full

package system

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

const noSpace = "no space left on device"

// smallBox returns a sandbox with the least memory and the file /work. Each call has to work at its first try.
func (c *cluster) smallBox(t *testing.T, image string) box {
	b := c.openBox(t, api.TaskRequest{Image: image, Resources: api.Resources{Memory: 32 << 20, Pids: 1024}})
	b.Sandbox = c.Client(t, api.WithPatience(0)).Sandbox(b.ID())
	b.sh(t, "echo kept >/work; mkdir /dev/data /dev/shm/data")
	return b
}

// staysReachable checks that the owner of a smallBox can list its processes and copy files out.
func (b box) staysReachable(t *testing.T) {
	harness.ForEach(30, 10, func(int) {
		if _, err := b.Processes(t.Context()); err != nil && !t.Failed() {
			t.Errorf("list the processes: %v", err)
		}
	})
	if got, err := b.read(t.Context(), "/work"); got != "kept\n" {
		t.Fatalf("read a file: got %q, %v", got, err)
	}
}

// survivesFilesInMemory fills sandboxes with memory that no kill frees.
func (c *cluster) survivesFilesInMemory(t *testing.T) {
	const inBoth = `for d in /dev/data /dev/shm/data; do cd $d; %s; done; wait`
	for name, script := range map[string]string{
		"large files": fmt.Sprintf(inBoth, `for n in 1 2 3; do yes >$$.$n & done`),
		"small files": fmt.Sprintf(inBoth, `while printf %20000s >$$.$((n++)); do :; done`),
		"empty files": fmt.Sprintf(inBoth, `printf -v long %0200d; while true >$long.$$.$((n++)); do :; done`),
		"segments":    `perl -e 'while (1) { $id = shmget(0, 1<<18, 0600) // die $!; shmwrite($id, "x", 0, 1<<18) }'`,
	} {
		t.Run(name, func(t *testing.T) {
			b := c.smallBox(t, harness.Debian(t))
			for range 5 {
				if got := b.must(t, api.ExecRequest{Command: []string{"bash", "-c", "exec 2>&1; " + script + "; true"}}); !strings.Contains(strings.ToLower(got), noSpace) {
					t.Fatalf("got %q, want %q", got, noSpace)
				}
			}
			b.staysReachable(t)
			b.sh(t, "rm -r /dev/data /dev/shm/data && ipcrm --all && head -c 10M /dev/zero >/dev/shm/again")
		})
	}
	t.Run("parallel downloads", func(t *testing.T) {
		const size = 30 << 20 // more than the buffers on the way hold, so that all calls run at once
		b := c.smallBox(t, harness.Busybox)
		b.sh(t, fmt.Sprintf("yes >/dev/shm/full; truncate -s %d /large", size))
		var files []io.Reader
		for range 16 {
			file, err := b.ReadFile(t.Context(), "/large")
			if err != nil {
				t.Fatal(err)
			}
			defer file.Close()
			files = append(files, file)
		}
		harness.ForEach(len(files), len(files), func(i int) {
			if n, err := io.Copy(io.Discard, files[i]); n != size || err != nil {
				t.Errorf("got %d bytes, %v", n, err)
			}
		})
	})
	t.Run("uploads", func(t *testing.T) {
		b := c.smallBox(t, harness.Busybox)
		for _, path := range []string{"/dev/data/large", "/dev/shm/data/large"} {
			if err := b.WriteFile(t.Context(), path, make([]byte, 40<<20)); err == nil || !strings.Contains(err.Error(), noSpace) {
				t.Errorf("%s: got %v, want %q", path, err, noSpace)
			}
		}
		b.staysReachable(t)
	})
}

// survivesAFullLoan runs commands whose children take what the sandbox has borrowed after the command before.
func (c *cluster) survivesAFullLoan(t *testing.T) {
	b := c.smallBox(t, harness.Busybox)
	harness.Within(t, time.Minute, "commands are refused with the remedy", func() bool {
		_, err := b.Run(t.Context(), api.ExecRequest{Command: harness.Sh(`exec >/dev/null 2>&1; for n in $(seq 300); do sleep 1000 & done`)})
		return err != nil && strings.Contains(err.Error(), "no command can start: end processes")
	})
	b.staysReachable(t)
	if err := b.SignalProcess(t.Context(), api.AllProcesses, "KILL"); err != nil {
		t.Fatal(err)
	}
	harness.Within(t, time.Minute, "the kernel has freed the memory, and commands start again", func() bool {
		_, err := b.Run(t.Context(), api.ExecRequest{Command: []string{"true"}})
		return err == nil
	})
}
