package cluster

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/control/state"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
)

// asProgram makes the test's binary run as ecsctl, because a process that changes its
// user can't change it back.
const asProgram = "ECS_TEST_BE_ECSCTL"

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) != "" {
		cli.Program{{Commands: []cli.Command{Command}}}.Main()
	}
	os.Exit(m.Run())
}

// As root, the command reads a backup that only root can read, and writes files that the
// daemon's user can read.
func TestRootRestoresForTheDaemonsUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("making a directory that belongs to another user needs root")
	}
	const other = 65534
	dir := t.TempDir()
	if err := os.Chmod(filepath.Dir(dir), 0o755); err != nil { // so that the other user can access it
		t.Fatal(err)
	}
	node, backup := filepath.Join(dir, "etc"), filepath.Join(dir, "backup")
	old := time.Now().Add(-2 * time.Hour)
	ca, err := clusterfiles.Init(node, "restored", old)
	if err != nil {
		t.Fatal(err)
	}
	if err := clusterfiles.IssueNode(ca, pki.Identity{Cluster: "restored", Role: pki.RoleControl, ID: "c1"}, node, nil, old, time.Hour); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(backup, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	if err := state.NewStore(state.Limits{}).Snapshot().Archive(f, 3); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	ecsctl := func(args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), os.Args[0], args...)
		cmd.Env = append(os.Environ(), asProgram+"=1")
		said, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("ecsctl %s: %v: %s", strings.Join(args, " "), err, said)
		}
		return string(said)
	}
	restore := []string{"cluster", "restore", backup, "--yes", "--cert", filepath.Join(node, clusterfiles.NodeCert), "--raft-addr", "127.0.0.1:7449", "--data-dir"}

	// A missing directory is created with its parents, which the daemon's user must be able
	// to enter.
	defer syscall.Umask(syscall.Umask(0o077))
	ecsctl(append(restore, filepath.Join(dir, "lib", "control"))...)
	if info, err := os.Stat(filepath.Join(dir, "lib")); err != nil || info.Mode().Perm() != 0o755 {
		t.Errorf("got %v, %v, want mode 755", info, err)
	}

	data := filepath.Join(dir, "data")
	if err := os.Mkdir(data, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chown(data, other, other); err != nil {
		t.Fatal(err)
	}
	ecsctl(append(restore, data)...)
	files := clusterfiles.In(node)
	if renewed, err := pki.LoadNode(files.CA, filepath.Join(data, "renewed.crt"), files.Key); err != nil || time.Now().After(renewed.Expires()) {
		t.Errorf("got %v, want the expired certificate renewed", err)
	}
	if said := ecsctl("cluster", "recover", "--yes", "--data-dir", data); !strings.Contains(said, "incarnation 2") {
		t.Errorf("recover after restore: got %s, want incarnation 2", said)
	}
	count := 0
	err = filepath.WalkDir(data, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		count++
		if owner := info.Sys().(*syscall.Stat_t); owner.Uid != other || owner.Gid != other {
			t.Errorf("%s belongs to %d:%d, want %d", path, owner.Uid, owner.Gid, other)
		}
		return nil
	})
	if err != nil || count < 5 {
		t.Errorf("got %d files, %v, want the control node's", count, err)
	}
}
