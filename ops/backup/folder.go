package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"
)

// stamp is the time in the names of backups. It sorts like the time.
const stamp = "20060102T150405Z"

var name = regexp.MustCompile(`^ecs-[0-9a-zA-Z._-]+-([0-9]{8}T[0-9]{6}Z)\.backup$`)

// Save writes a backup of a cluster into dir, which must exist, and then removes the oldest
// ones of the same cluster so that keep are left. keep is at least 1. write writes the
// content; if it fails, dir is as before.
func Save(dir, cluster string, at time.Time, keep int, write func(io.Writer) error) (path string, err error) {
	path = filepath.Join(dir, fmt.Sprintf("ecs-%s-%s.backup", cluster, at.UTC().Format(stamp)))
	f, err := os.CreateTemp(dir, ".backup-")
	if err != nil {
		return "", fmt.Errorf("save the backup: %w", err)
	}
	err = errors.Join(write(f), f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return "", errors.Join(fmt.Errorf("save the backup in %s: %w", dir, err), os.Remove(f.Name()))
	}
	return path, prune(dir, cluster, keep)
}

func prune(dir, cluster string, keep int) error {
	all, err := list(dir, "ecs-"+cluster+"-")
	if err != nil {
		return err
	}
	var failed []error
	for _, old := range all[:max(0, len(all)-max(keep, 1))] {
		failed = append(failed, os.Remove(filepath.Join(dir, old)))
	}
	return errors.Join(failed...)
}

// list returns the names of the backups that begin with prefix, the oldest first.
func list(dir, prefix string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list the backups: %w", err)
	}
	var all []string
	for _, e := range entries {
		if e.Type().IsRegular() && len(e.Name()) > len(prefix) && e.Name()[:len(prefix)] == prefix && name.MatchString(e.Name()) &&
			len(e.Name()) == len(prefix)+len(stamp)+len(".backup") {
			all = append(all, e.Name())
		}
	}
	slices.Sort(all)
	return all, nil
}

// Latest returns the path of the newest backup in a directory, of whatever cluster.
func Latest(dir string) (string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", fmt.Errorf("look for backups: %w", err)
	}
	names := make([]string, 0, len(entries))
	for _, e := range entries {
		if name.MatchString(e.Name()) {
			names = append(names, e.Name())
		}
	}
	if len(names) == 0 {
		return "", fmt.Errorf("there is no backup in %s: make one with `ecsctl cluster backup`", dir)
	}
	when := func(n string) string { return name.FindStringSubmatch(n)[1] }
	return filepath.Join(dir, slices.MaxFunc(names, func(a, b string) int { return cmp.Compare(when(a), when(b)) })), nil
}
