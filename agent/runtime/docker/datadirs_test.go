package docker

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOnlyAHiddenDirectoryMakesANodeUnfit(t *testing.T) {
	own, machine := t.TempDir(), t.TempDir()
	if err := errors.Join(os.Mkdir(own+"/seen", 0o710), os.Mkdir(own+"/covered", 0),
		os.MkdirAll(machine+own+"/hidden", 0o710), os.Mkdir(machine+own+"/covered", 0o710),
		os.Symlink(own+"/hidden", own+"/link"), os.Symlink(own+"/hidden", machine+own+"/link")); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		dir      string
		unfit    bool
		warnings int
	}{{"seen", false, 0}, {"hidden", true, 0}, {"covered", true, 0}, {"link", true, 0}, {"elsewhere", false, 1}} {
		var log bytes.Buffer
		d, dir := &dataDirs{machine: machine, log: slog.New(slog.NewTextHandler(&log, nil))}, filepath.Join(own, tt.dir)
		if got := readable(dir); got != (tt.dir == "seen") {
			t.Errorf("%s: got readable %v", tt.dir, got)
		}
		for range 2 {
			if got := d.unfit(own, "", dir); (got != "") != tt.unfit || tt.unfit && !strings.Contains(got, dir) {
				t.Errorf("%s: got the reason %q, want one that names the directory: %v", tt.dir, got, tt.unfit)
			}
		}
		if got := strings.Count(log.String(), "level=WARN"); got != tt.warnings {
			t.Errorf("%s: got %d warnings, want %d", tt.dir, got, tt.warnings)
		}
	}
}
