// Package mistake builds the product with a deliberate mistake, so that a test can show
// that its checks find the mistake. It writes changed copies of source files, which
// `go build -overlay` and `go test -overlay` use in place of the originals.
package mistake

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// edit replaces a text that occurs exactly once in a file. The path is relative to the
// root of the module. One mistake has at most one edit for each file.
type edit struct{ path, correct, wrong string }

var mistakes = map[string][]edit{
	// The leader places the next attempt as soon as the lease of the previous one has ended.
	"margin": {{"internal/task/retry.go", "LeaseMargin = 2 * time.Second", "LeaseMargin = 0 * time.Second"}},
	// An at-most-once task is retried although its attempt may have started.
	"once": {{"control/state/ending.go", `t.StopAs != "" || t.Spec.Delivery == task.AtMostOnce ||`, `t.StopAs != "" ||`}},
	// The log does not check idempotency keys, so two control nodes can both accept a new key.
	"key": {{"control/state/apply_task.go", `if cmd.Task.Key != "" {`, `if false {`}},
	// A restore ignores the revocations and rotations in newer backups.
	"merge": {{"control/state/restored_keys.go", "s.amend(m, now)", ""}},
	// A node that has just started trusts the keys of its last snapshot.
	"behind": {{"control/auth/keyring.go", "return k.record != nil && !k.record.CaughtUp()", "return false"}},
	// A restarted agent does not know which GPUs its containers have.
	"forgotten-gpus": {{"agent/runner/adopt.go", "f.cfg.GPUs.Hold(record.AttemptID, record.GPUs)", ""}},
	// GPUs are freed with the attempt's result, even if its container has not ended.
	"early-gpus": {{"agent/runner/gpus.go", "case r.container.hasEnded():", "case true:"}},
	// The periodic cleanup does not free the GPUs of the containers that it removes.
	"kept-gpus": {{"agent/sweeper.go", "a.gpus.Release(id)", "_ = id"}},
	// ecsctl prints the output of every attempt into a file or a pipe.
	"attempts": {{"cmd/ecsctl/internal/output/printer.go", "if !allAttempts && ", "if false && "}},
	// Reports are accepted with the ID of an earlier attempt, and from any node.
	"token": {
		{"control/state/change.go", "live == nil || live.AttemptID(t.ID) != id {", "live == nil {"},
		{"control/state/apply_task.go", `return node == "" || node == t.Live().Node`, "return true"},
	},
}

// Sources returns the changed texts of the named mistake, by the paths of their files. It fails if the
// source no longer contains a text that it must replace. The working directory must be inside the module.
func Sources(name string) (map[string]string, error) {
	edits, known := mistakes[name]
	if !known {
		return nil, fmt.Errorf("there is no deliberate mistake %q", name)
	}
	goMod, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return nil, fmt.Errorf("find the root of the module: %w", err)
	}
	root := filepath.Dir(strings.TrimSpace(string(goMod)))
	sources := map[string]string{}
	for _, e := range edits {
		path := filepath.Join(root, e.path)
		if sources[path], err = e.apply(path); err != nil {
			return nil, fmt.Errorf("seed the mistake %q: %w", name, err)
		}
	}
	return sources, nil
}

// Overlay writes the Sources of the named mistake into dir, and returns the path to pass to the flag -overlay.
func Overlay(name, dir string) (string, error) {
	sources, err := Sources(name)
	if err != nil {
		return "", err
	}
	replace := map[string]string{}
	for original, text := range sources {
		changed := filepath.Join(dir, fmt.Sprintf("mistake-%s-%d.go", name, len(replace)))
		if err := os.WriteFile(changed, []byte(text), 0o644); err != nil {
			return "", err
		}
		replace[original] = changed
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "mistake-"+name+".json")
	return path, os.WriteFile(path, overlay, 0o644)
}

func (e edit) apply(original string) (string, error) {
	source, err := os.ReadFile(original)
	if err != nil {
		return "", err
	}
	if n := strings.Count(string(source), e.correct); n != 1 {
		return "", fmt.Errorf("%s contains %q %d times, want once: adapt the edit in test/simulation/mistake to the changed source", e.path, e.correct, n)
	}
	return strings.Replace(string(source), e.correct, e.wrong, 1), nil
}
