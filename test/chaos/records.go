package main

import (
	"encoding/json"
	"os"
	"path/filepath"

	"ecs/agent/runtime/container"
	"ecs/internal/task"
)

// containerRecord is what an agent has written down about one of its containers.
type containerRecord struct {
	container.Record
	attempt task.AttemptID
}

// isWarm reports whether the container still waits for a task.
func (r containerRecord) isWarm() bool { return r.attempt.Attempt == 0 }

// records returns the agent's records. It leaves out those that are being written or removed.
func (n *node) records() (all []containerRecord) {
	files, _ := filepath.Glob(filepath.Join(string(n.disk()), "containers", "*.json")) // the pattern is valid
	for _, file := range files {
		attempt, named := container.AttemptIDOfDir(filepath.Base(file))
		r := containerRecord{attempt: attempt}
		if text, err := os.ReadFile(file); named && err == nil && json.Unmarshal(text, &r.Record) == nil {
			all = append(all, r)
		}
	}
	return all
}

// recordOf finds a container by its id in the engine, or by its directory if it was started directly.
func (c *cluster) recordOf(id string) (_ containerRecord, found bool) {
	for _, n := range c.agents() {
		for _, r := range n.records() {
			if r.Container == filepath.Base(id) {
				return r, true
			}
		}
	}
	return containerRecord{}, false
}

func (c *cluster) isWarm(id string) bool {
	r, found := c.recordOf(id)
	return found && r.isWarm()
}
