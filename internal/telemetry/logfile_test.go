package telemetry

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// logOf returns the records in all files of a log, oldest first, and the files' sizes.
func logOf(t *testing.T, path string) (records []string, sizes []int64) {
	t.Helper()
	older, err := filepath.Glob(path + ".*")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range append(older, path) {
		text := read(t, name)
		records = append(records, strings.Split(strings.TrimSuffix(text, "\n"), "\n")...)
		sizes = append(sizes, int64(len(text)))
	}
	return records, sizes
}

func TestALogKeepsTheNewestRecordsWithinItsLimits(t *testing.T) {
	const seed = 1
	random := rand.New(rand.NewPCG(seed, 0))
	for range 20 {
		keep := Keep{Bytes: 1000 + random.Int64N(5000), Files: 2 + random.IntN(6)}
		path := filepath.Join(t.TempDir(), "audit.log")
		open := func() *LogFile {
			f, err := OpenLogFile(path, keep, slog.New(slog.NewTextHandler(t.Output(), nil)))
			if err != nil {
				t.Fatal(err)
			}
			return f
		}
		f := open()
		const written = 500
		for i := range written {
			if random.IntN(50) == 0 { // a restart goes on with the same files
				if err := f.Close(); err != nil {
					t.Fatal(err)
				}
				f = open()
			}
			if _, err := fmt.Fprintf(f, "%04d%s\n", i, strings.Repeat("x", random.IntN(50))); err != nil {
				t.Fatal(err)
			}
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		records, sizes := logOf(t, path)
		total := int64(0)
		for _, n := range sizes {
			total += n
		}
		if len(sizes) > keep.Files || total > keep.Bytes || total < keep.Bytes/4 {
			t.Errorf("seed %d, %+v: got %d files with %d bytes", seed, keep, len(sizes), total)
		}
		for i, r := range records {
			if want := fmt.Sprintf("%04d", written-len(records)+i); !strings.HasPrefix(r, want) {
				t.Fatalf("seed %d, %+v: record %d of %d is %q, want %s...", seed, keep, i, len(records), r, want)
			}
		}
	}
}

func TestALogLosesRecordsThatAreTooOld(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	old := func(name string, age time.Duration, text string) {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if at := time.Now().Add(-age); os.Chtimes(name, at, at) != nil {
			t.Fatal("can't set the time of", name)
		}
	}
	day := 24 * time.Hour
	ended := func(age time.Duration) string { return path + "." + time.Now().Add(-age).UTC().Format(partTime) }
	old(ended(11*day), 11*day, "too old\n")
	old(ended(7*day), 7*day, "young enough\n")
	old(path+".1", 30*day, "of another program\n")
	// The first record of the current file is older than one file should cover.
	old(path, time.Minute, fmt.Sprintf("{\"time\":%q}\n", time.Now().Add(-3*day).Format(time.RFC3339)))
	a, err := OpenAudit(path, Keep{Files: 5, Age: 10 * day}, slog.New(slog.NewTextHandler(t.Output(), nil)))
	if err != nil {
		t.Fatal(err)
	}
	a.Note(t.Context(), "new")
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	records, _ := logOf(t, path)
	if text := strings.Join(records, "\n"); len(records) != 4 || strings.Contains(text, "too old") || !strings.Contains(text, "of another program") {
		t.Errorf("got %q, want all but the record that is too old", text)
	}
	if now := read(t, path); strings.Count(now, "\n") != 1 || !strings.Contains(now, `"new"`) {
		t.Errorf("the current file has %q, want only the new record", now)
	}
}
