package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"ecs/test/chaos/check"
)

// alarms reads the logs of all nodes, and records the lines that the checks are interested in.
func (r *experiment) alarms(h *check.History) error {
	for _, n := range r.c.nodes {
		for _, log := range []string{"daemon.log", "fence.log"} {
			text, err := os.ReadFile(filepath.Join(n.dir, log))
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			offset := int64(0)
			for line := range strings.Lines(string(text)) {
				if kind := alarmOf(line, n.control); kind != "" {
					h.Alarms = append(h.Alarms, check.Alarm{Kind: kind, Node: n.name, Line: strings.TrimSpace(line), Offset: offset})
				}
				offset += int64(len(line))
			}
		}
	}
	return nil
}

// foundEnough reports whether the control nodes have found damage as often as the floor demands.
func (r *experiment) foundEnough(faults []check.Fault) bool {
	h := check.History{Faults: faults}
	return r.floor.Found == 0 || r.alarms(&h) == nil && check.Found(&h) >= r.floor.Found
}

// logSize returns the size of the daemon's log in bytes.
func (n *node) logSize() int64 {
	info, err := os.Stat(filepath.Join(n.dir, "daemon.log"))
	if err != nil {
		return 0 // the daemon has not logged yet
	}
	return info.Size()
}

// alarmOf returns the kind of alarm that a line of a node's log is, or "".
func alarmOf(line string, control bool) string {
	switch {
	// The last two are panics that a server has recovered from.
	case strings.HasPrefix(line, "panic: "), strings.HasPrefix(line, "fatal error: "), strings.Contains(line, "panic serving"), strings.Contains(line, "runtime/panic.go"):
		return check.Panicked
	case strings.Contains(line, "differs from that of the majority"):
		return check.Differed
	case control && strings.Contains(line, " is damaged: "):
		return check.FoundDamage
	}
	return ""
}
