package agent

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/agent/runtime/fake"
	"ecs/internal/task"
)

// damages returns the ways in which a file that is not empty can be damaged, at a place that the seed decides.
func damages(seed uint64) map[string]func(path string) error {
	rewrite := func(change func(data []byte, at int) []byte) func(string) error {
		return func(path string) error {
			data, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			return os.WriteFile(path, change(data, rand.New(rand.NewPCG(seed, 1)).IntN(len(data))), 0o600)
		}
	}
	return map[string]func(string) error{
		"changed":    rewrite(func(data []byte, at int) []byte { data[at] ^= 4; return data }),
		"cut":        rewrite(func(data []byte, at int) []byte { return data[:at] }),
		"deleted":    os.Remove,
		"unreadable": func(path string) error { return errors.Join(os.Remove(path), os.Symlink(path, path)) },
	}
}

// damage damages the one file that matches a pattern.
func (c *cluster) damage(pattern string, how func(string) error) {
	c.t.Helper()
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) != 1 {
		c.t.Fatalf("got %v, %v, want one file", files, err)
	}
	if err := how(files[0]); err != nil {
		c.t.Fatal(err)
	}
}

// If the epoch were resumed without the attempt, the leader would assign it again as a new one.
func TestDamagedJournalEndsWhatItCanNotName(t *testing.T) {
	for seed := range uint64(4) {
		for _, file := range []string{"*.attempt", "lease"} {
			for kind, how := range damages(seed) {
				t.Run(fmt.Sprintf("%s %s, seed %d", file, kind, seed), func(t *testing.T) {
					inRestarts(t, func(c *cluster, engine *fake.Engine) {
						c.assign("t1", command("sleep 1h"))
						time.Sleep(2 * time.Second)
						c.killAgent(engine)
						c.damage(filepath.Join(c.cfg.JournalDir, file), how)
						if seed%2 == 1 { // a process reads the journal, and ends before it gets any further
							engine.SetDown(errors.New("restarting"))
							c.restart(engine)
							c.killAgent(engine)
							engine.SetDown(nil)
						}
						c.restart(engine)
						if h := c.helloNumber(2, 5*time.Second); h.epoch != 0 || len(h.running) != 0 || len(engine.Containers("")) != 0 {
							t.Errorf("got hello %+v with containers %v, want a new registration with none", h, engine.Containers(""))
						}
					})
				})
			}
		}
	}
}

func TestDamagedOutputOfARunningProgramIsNotReportedAsItsOwn(t *testing.T) {
	for kind, how := range damages(1) {
		t.Run(kind, func(t *testing.T) {
			inRestarts(t, func(c *cluster, engine *fake.Engine) {
				tok := c.assign("t1", command("echo PAY-1000;sleep 5s;exit 3"))
				time.Sleep(2 * time.Second)
				c.killAgent(engine)
				c.damage(filepath.Join(c.dir, "spool", "*.stdout"), how)
				c.restart(engine)
				got := c.result(tok, time.Minute).result
				if out := got.Stdout; got.ExitCode != 3 || len(out.Head) != 0 || out.Kept != 9 || out.SHA256 != sha("PAY-1000\n") || got.OutputAddr == "" {
					t.Errorf("got %+v, want the exit code and the hash, and the output left to this node", got)
				}
			})
		})
	}
}

func TestDamagedFilesOfATaskAreNotUnpacked(t *testing.T) {
	for kind, how := range damages(1) {
		t.Run(kind, func(t *testing.T) {
			inRestarts(t, func(c *cluster, engine *fake.Engine) {
				engine.Slow(2*time.Second, 0)
				tok := c.assign("t1", awaiting("cat /src"))
				time.Sleep(time.Second)
				if err := c.agent.SendFiles(c.t.Context(), tok, func() error { return nil }, pieces(tarOf(t, strings.Repeat("x", 50_000)), io.EOF)); err != nil {
					c.t.Fatal(err)
				}
				c.damage(filepath.Join(c.cfg.FilesDir, "files-*"), how)
				if got := c.result(tok, time.Minute).result; got.Outcome != task.Interrupted || !strings.Contains(got.Reason, "damaged") || len(engine.History()) != 0 {
					t.Errorf("got %s, %q after %d runs, want interrupted because of the damage, and none", got.Outcome, got.Reason, len(engine.History()))
				}
			})
		})
	}
}
