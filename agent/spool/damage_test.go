package spool_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/agent/spool"
	"ecs/internal/task"
)

// The kinds of damage.
const (
	changed = iota
	cut
	deleted
	kinds
)

// damage damages a file at a random place.
func damage(t *testing.T, path string, kind int, rng *rand.Rand) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	at := rng.IntN(len(data))
	if rng.IntN(2) == 0 {
		at = rng.IntN(min(len(data), 40)) // where the headers are
	}
	switch kind {
	case changed:
		data[at] ^= 1 << rng.IntN(8)
		err = os.WriteFile(path, data, 0o600)
	case cut:
		err = os.Truncate(path, int64(at))
	case deleted:
		err = os.Remove(path)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// damageCase is a spool with one entry that has every kind of file.
type damageCase struct {
	*testing.T
	rng   *rand.Rand
	dir   string
	log   bytes.Buffer
	spool *spool.Spool
	entry *spool.Entry
	wrote map[string][]byte
}

const maxKept = 100_000

func newDamageCase(t *testing.T, seed uint64) *damageCase {
	c := &damageCase{T: t, rng: rand.New(rand.NewPCG(seed, 2)), dir: t.TempDir()}
	c.wrote = map[string][]byte{spool.Stdout: noise(seed, maxKept+1+c.rng.IntN(80_000)), spool.Stderr: noise(seed+1, 1+c.rng.IntN(20_000))}
	c.restart()
	c.entry = c.spool.Create(attemptID(1), maxKept)
	c.entry.AwaitReader()
	c.entry.Secure()
	write(t, c.entry.Stdout(), c.wrote[spool.Stdout], 3000+c.rng.IntN(50_000))
	write(t, c.entry.Stderr(), c.wrote[spool.Stderr], 3000)
	return c
}

func (c *damageCase) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *damageCase) restart() {
	var err error
	if c.spool != nil {
		c.spool.Abandon()
		c.spool.Release(attemptID(1)) // closes the files, as the end of the process would
	}
	c.spool, err = spool.Open(c.dir, big, slog.New(slog.NewTextHandler(&c.log, nil)))
	c.must(err)
}

func (c *damageCase) kept(stream string) []byte {
	return c.wrote[stream][:min(len(c.wrote[stream]), maxKept)]
}

// finish adds a tar and finishes the entry, whose result must be right in spite of any damage.
func (c *damageCase) finish() {
	files := noise(3, 70_000)
	c.wrote[spool.Outputs] = files
	tar, err := c.entry.Tar()
	c.must(err)
	tar.Reserve(int64(len(files)))
	write(c.T, tar, files, 9000)
	c.must(tar.Keep())
	stdout, stderr := c.entry.Finish()
	for name, got := range map[string]task.Stream{spool.Stdout: stdout, spool.Stderr: stderr} {
		kept := c.kept(name)
		if got.Bytes != int64(len(c.wrote[name])) || got.Kept != int64(len(kept)) || got.SHA256 != sha256.Sum256(kept) || !bytes.HasPrefix(kept, got.Head) {
			c.Errorf("%s: got a result with %d of %d bytes that are not the written ones", name, got.Kept, got.Bytes)
		}
	}
}

// reopen continues the entry with a runtime that can send nothing again.
func (c *damageCase) reopen() {
	e, stdout, stderr, err := c.spool.Reopen(attemptID(1), c.entry.Name(), maxKept)
	c.must(err)
	c.entry = e
	if stdout > int64(len(c.wrote[spool.Stdout])) || stderr != int64(len(c.wrote[spool.Stderr])) {
		c.Fatalf("got %d and %d bytes taken, which is not what was written", stdout, stderr)
	}
	e.Stdout().(interface{ Skip(int64) }).Skip(int64(len(c.wrote[spool.Stdout])) - stdout)
}

// check reads every stream in every way. Each read must give the right bytes, or else an error
// about the damaged file.
func (c *damageCase) check(suffix string, kind int) {
	file := c.entry.Name() + suffix
	for name, wrote := range c.wrote {
		verify := func(how string, got, want []byte, err error) {
			affected := suffix == ".meta" || strings.HasPrefix(suffix, "."+name)
			switch {
			case !bytes.HasPrefix(want, got) || err == nil && len(got) != len(want):
				c.Errorf("%s, %s: got %d wrong bytes and %v, want %d", name, how, len(got), err, len(want))
			case err == nil, suffix == ".meta" && kind == deleted && errors.Is(err, spool.ErrLost):
			case !affected || !errors.Is(err, spool.ErrDamaged) || !strings.Contains(c.log.String(), file):
				c.Errorf("%s, %s: got %v with the log %q", name, how, err, &c.log)
			}
		}
		kept := c.kept(name)
		from := c.rng.IntN(len(kept))
		n := 1 + c.rng.IntN(len(kept)-from)
		got, _, err := read(c.spool, attemptID(1), name, int64(from), int64(n), false)
		verify("range", got, kept[from:from+n], err)
		got, last, err := read(c.spool, attemptID(1), name, 0, 0, false)
		verify("whole", got, kept, err)
		if err == nil && last.Bytes != int64(len(wrote)) {
			c.Errorf("%s: got a size of %d, want %d", name, last.Bytes, len(wrote))
		}
		// An attached reader may get a gap, which it can tell from the offsets.
		err = c.spool.Attach(c.Context(), attemptID(1), name, int64(len(kept)), func(chunk spool.Chunk) error {
			if chunk.Offset > int64(len(wrote)) || !bytes.HasPrefix(wrote[chunk.Offset:], chunk.Data) {
				c.Errorf("%s, attached: got wrong bytes at %d", name, chunk.Offset)
			}
			return nil
		})
		verify("attached", nil, nil, err)
	}
}

func TestDamagedFilesGiveTheRightBytesOrAnError(t *testing.T) {
	live := []string{".stdout", ".stderr", ".stdout-window", ".counts"}
	finished := []string{".stdout", ".stderr", ".stdout-window", ".outputs", ".meta"}
	seed := uint64(0)
	for _, when := range []struct {
		name     string
		suffixes []string
		story    func(c *damageCase, damage func())
	}{
		{"live", live, func(c *damageCase, damage func()) { damage(); c.finish() }},
		{"live, before a restart", live, func(c *damageCase, damage func()) { damage(); c.restart(); c.reopen(); c.finish() }},
		{"live, before three restarts", live, func(c *damageCase, damage func()) {
			damage()
			for range 2 {
				c.restart()
				c.reopen()
			}
			c.finish()
			c.restart()
		}},
		{"finished", finished, func(c *damageCase, damage func()) { c.finish(); damage() }},
		{"finished, before a restart", finished, func(c *damageCase, damage func()) { c.finish(); damage(); c.restart() }},
		{"finished, before it is reopened", finished, func(c *damageCase, damage func()) { c.finish(); damage(); c.restart(); c.reopen(); c.finish() }},
	} {
		for _, suffix := range when.suffixes {
			for i := range 3 * kinds {
				seed++
				t.Run(fmt.Sprintf("%s/%s/seed %d", when.name, suffix, seed), func(t *testing.T) {
					c, kind := newDamageCase(t, seed), i%kinds
					when.story(c, func() { damage(t, filepath.Join(c.dir, c.entry.Name()+suffix), kind, c.rng) })
					c.check(suffix, kind)
					c.spool.Release(attemptID(1))
					c.must(c.spool.Sweep())
					wantEmpty(t, c.spool, c.dir)
				})
			}
		}
	}
}

func TestARangeIsCheckedWithoutReadingTheRest(t *testing.T) {
	c := newDamageCase(t, 1)
	c.finish()
	c.restart()
	path := filepath.Join(c.dir, c.entry.Name()+".stdout")
	data := bytes.Clone(c.kept(spool.Stdout))
	clear(data[:spool.ChunkBytes])
	clear(data[2*spool.ChunkBytes:])
	c.must(os.WriteFile(path, data, 0o600))
	if got, _, err := read(c.spool, attemptID(1), spool.Stdout, spool.ChunkBytes+5, 10, false); err != nil || !bytes.Equal(got, data[spool.ChunkBytes+5:][:10]) {
		t.Errorf("got %d bytes and %v, want the range of the one block that is intact", len(got), err)
	}
}

func TestReceivedOutputIsChecked(t *testing.T) {
	dir, data := t.TempDir(), noise(1, 50_000)
	s := open(t, dir, big)
	in, err := s.Receive(attemptID(1), "", time.Now(), spool.Held{Bytes: 50_000, Kept: 50_000, SHA256: sha256.Sum256(data)}, spool.Held{}, spool.Held{})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(in.Write(spool.Stdout, data), in.Keep()); err != nil {
		t.Fatal(err)
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*.stdout"))
	damage(t, files[0], changed, rand.New(rand.NewPCG(1, 1)))
	for _, s := range []*spool.Spool{s, open(t, dir, big)} {
		if _, _, err := read(s, attemptID(1), spool.Stdout, 0, 0, false); !errors.Is(err, spool.ErrDamaged) {
			t.Errorf("got %v, want ErrDamaged", err)
		}
	}
}

// An attached reader that connects again and again must not hold the program up for ever.
func TestProgramDoesNotWaitForAReaderOfDamagedOutput(t *testing.T) {
	c := newDamageCase(t, 1)
	damage(t, filepath.Join(c.dir, c.entry.Name()+".stdout"), deleted, c.rng)
	if err := c.spool.Attach(t.Context(), attemptID(1), spool.Stdout, 0, func(spool.Chunk) error { return nil }); !errors.Is(err, spool.ErrDamaged) {
		t.Fatalf("got %v, want ErrDamaged", err)
	}
	write(t, c.entry.Stdout(), []byte("more"), 4)
	if windows, _ := filepath.Glob(filepath.Join(c.dir, "*-window")); len(windows) > 0 {
		t.Errorf("got %v, want no window for which the program would wait", windows)
	}
}

// The node with the intact copy leaves once it hears that this one has the output.
func TestADamagedCopyIsReceivedAgain(t *testing.T) {
	for _, suffix := range []string{".stdout", ".meta"} {
		dir, data := t.TempDir(), noise(1, 50_000)
		receive := func(s *spool.Spool) {
			in, err := s.Receive(attemptID(1), "", time.Now(), spool.Held{Bytes: 50_000, Kept: 50_000, SHA256: sha256.Sum256(data)}, spool.Held{}, spool.Held{})
			if err != nil || in == nil {
				t.Fatalf("%s: got %v, %v, want a transfer", suffix, in, err)
			}
			if err := errors.Join(in.Write(spool.Stdout, data), in.Keep()); err != nil {
				t.Fatal(err)
			}
		}
		receive(open(t, dir, big))
		files, _ := filepath.Glob(filepath.Join(dir, "*"+suffix))
		damage(t, files[0], cut, rand.New(rand.NewPCG(1, 1)))
		s := open(t, dir, big)
		receive(s)
		if got, _, err := read(s, attemptID(1), spool.Stdout, 0, 0, false); err != nil || !bytes.Equal(got, data) {
			t.Errorf("%s: got %d bytes, %v, want the intact copy", suffix, len(got), err)
		}
		s.Release(attemptID(1))
		wantEmpty(t, s, dir)
	}
}
