package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"ecs/test/bench/load/fleet"
)

// mostLines limits the text of an error, which may have a line for each of 512 callers.
const mostLines = 3

// explain adds to the error of a run what its processes have done and logged, because their directory is
// about to be removed. A process that got no CPU time points to the benchmark, and not to the product.
func (p *plane) explain(err error) error {
	if err == nil || errors.Is(err, context.Canceled) {
		return err
	}
	w := &strings.Builder{}
	lines := strings.Split(err.Error(), "\n")
	fmt.Fprintf(w, "%.1000s\n", strings.Join(lines[:min(len(lines), mostLines)], "\n"))
	if len(lines) > mostLines {
		fmt.Fprintf(w, "and %d more errors\n", len(lines)-mostLines)
	}
	fmt.Fprintf(w, "It is now %s, %.0f s after the cluster's start, and the machine's load is %.1f.\n",
		time.Now().Format(time.TimeOnly), time.Since(p.began).Seconds(), field("/proc/loadavg", "%f"))
	describe := func(name string, pid int, log string) {
		if cpu := cpuSeconds(pid); cpu > 0 {
			fmt.Fprintf(w, "%s: %.1f s of CPU time, %.0f MiB\n", name, cpu, residentMiB(pid))
		} else {
			fmt.Fprintf(w, "%s: the process has ended\n", name)
		}
		f, err := os.Open(log)
		if err != nil {
			fmt.Fprintf(w, "  %v\n", err)
			return
		}
		defer f.Close()
		summariseLog(w, f)
	}
	for _, n := range p.status.Nodes {
		describe(n.Name, n.PID, filepath.Join(p.status.Dir, n.Name, "daemon.log"))
	}
	describe("the agents", p.agents, filepath.Join(p.status.Dir, fleet.LogFile))
	return errors.New(strings.TrimSpace(w.String()))
}

// logEvent is all lines of a log that have one message.
type logEvent struct {
	count       int
	first, last time.Time
	err         string // of the first line
}

// summariseLog writes how often and when each warning, each error and each change of the leader was logged.
func summariseLog(w io.Writer, log io.Reader) {
	events := map[string]*logEvent{}
	for lines := bufio.NewScanner(log); lines.Scan(); {
		var line struct {
			Time                   time.Time
			Level, Msg, Err, Error string // Raft calls it Error
		}
		if json.Unmarshal(lines.Bytes(), &line) != nil {
			line.Msg = "lines that are not JSON, as from a panic"
			line.Err = lines.Text()
		}
		if (line.Level == "INFO" || line.Level == "DEBUG") && line.Msg != "leading" {
			continue
		}
		if events[line.Msg] == nil {
			events[line.Msg] = &logEvent{first: line.Time, err: cmp.Or(line.Err, line.Error)}
		}
		events[line.Msg].count++
		events[line.Msg].last = line.Time
	}
	for _, msg := range slices.SortedFunc(maps.Keys(events), func(a, b string) int { return cmp.Or(events[a].first.Compare(events[b].first), cmp.Compare(a, b)) }) {
		e := events[msg]
		if e.err != "" {
			msg += fmt.Sprintf(" (%.150s)", e.err)
		}
		fmt.Fprintf(w, "  %s to %s, %d times: %s\n", e.first.Format(time.TimeOnly), e.last.Format(time.TimeOnly), e.count, msg)
	}
}
