package oci

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
)

type rlimit struct {
	Type string `json:"type"`
	Hard uint64 `json:"hard"`
	Soft uint64 `json:"soft"`
}

// inheritLimits adds the limits that the container has inherited from the engine. Its copies would otherwise
// inherit the agent's.
func (c *config) inheritLimits(pid int) error {
	all, err := limitsOf(pid)
	own, errOwn := limitsOf(os.Getpid())
	if err := errors.Join(err, errOwn); err != nil {
		return err
	}
	for number, has := range all {
		if number == unix.RLIMIT_NOFILE {
			has.Soft = has.Hard // Go has raised the soft limit in both processes, so the original ones are unknown
		} else if has == own[number] {
			continue
		}
		if !slices.ContainsFunc(c.rlimits, func(r rlimit) bool { return r.Type == has.Type }) {
			c.rlimits = append(c.rlimits, has)
		}
	}
	return nil
}

// rlimits are a process's limits by their numbers.
type rlimits [unix.RLIMIT_RTTIME + 1]rlimit

// limitsOf reads a file that everybody may read. prlimit(2) needs CAP_SYS_RESOURCE for a process of another group.
func limitsOf(pid int) (rlimits, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/limits", pid))
	if err != nil {
		return rlimits{}, err
	}
	return parseLimits(string(text))
}

// parseLimits reads /proc/PID/limits: a heading, and a line for each limit in the order of their numbers.
func parseLimits(text string) (all rlimits, err error) {
	const nameWidth = 25
	text = strings.ReplaceAll(text, "unlimited", strconv.FormatUint(unix.RLIM_INFINITY, 10))
	_, text, _ = strings.Cut(text, "\n")
	for number := range all {
		var line string
		line, text, _ = strings.Cut(text, "\n")
		r := &all[number]
		r.Type = "RLIMIT_" + strings.ToUpper(initwire.RlimitName(number))
		if _, err := fmt.Sscan(line[min(nameWidth, len(line)):], &r.Soft, &r.Hard); err != nil {
			return all, fmt.Errorf("read %s from %q: %w", r.Type, line, err)
		}
	}
	return all, nil
}
