package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/internal/daemon/admin"
	"ecs/internal/pki/clusterfiles"
)

// The daemon's user can put anything in place of the file, and root reads it.
func TestOnlyARegularFileIsPrintedAsTheFirstAdminKey(t *testing.T) {
	write := func(text string) func(string) error {
		return func(path string) error { return os.WriteFile(path, []byte(text), 0o600) }
	}
	other := filepath.Join(t.TempDir(), "other")
	if err := write("abc:def\n")(other); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		create func(path string) error
		want   string
	}{
		"key":      {write("abc:def\n"), "ECS_KEY=abc ECS_SECRET=def\n"},
		"link":     {func(path string) error { return os.Symlink(other, path) }, "ECS_KEY=..."},
		"pipe":     {func(path string) error { return syscall.Mkfifo(path, 0o600) }, "ECS_KEY=..."},
		"no key":   {write("abc:def; echo more\n"), "ECS_KEY=..."},
		"too long": {write("abc:" + strings.Repeat("d", 1<<20)), "ECS_KEY=..."},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if err := c.create(filepath.Join(dir, clusterfiles.FirstKey)); err != nil {
				t.Fatal(err)
			}
			printed := make(chan string, 1)
			go func() { printed <- exports(admin.About{}, "https://m1", dir) }()
			select {
			case got := <-printed:
				if !strings.Contains(got, c.want) {
					t.Errorf("got %.200q, want %q", got, c.want)
				}
			case <-time.After(10 * time.Second):
				t.Fatal("the read hangs")
			}
		})
	}
}
