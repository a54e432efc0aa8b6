package agent

import (
	"cmp"
	"context"
	"slices"

	"ecs/agent/disk"
	"ecs/agent/runner"
	"ecs/agent/warm"
	"ecs/internal/task"
)

// diskNode returns the callbacks and the image cache through which the disk manager reaches the rest of the agent.
func (a *Agent) diskNode() disk.Node {
	node := disk.Node{
		EngineDirs: func() (containers, other string) {
			engine := a.health.Engine()
			return cmp.Or(engine.Layers, engine.Dir), engine.Dir
		},
		Attempts:     a.supervisor.attemptsOnDisk,
		SetUnhealthy: a.health.SetDiskProblem,
	}
	if a.cfg.ImageCache != nil {
		node.Cache = a.cfg.ImageCache.DiskCache()
	}
	return node
}

// attemptsOnDisk returns the attempts whose containers have not been removed yet. It implements disk.Node.Attempts.
func (s *supervisor) attemptsOnDisk() (map[task.AttemptID]*disk.Attempt, error) {
	all := map[task.AttemptID]*disk.Attempt{}
	err := s.do(func() {
		for id, m := range s.attempts {
			if !m.done {
				all[id] = s.describeForDisk(m)
			}
		}
	})
	return all, err
}

func (s *supervisor) describeForDisk(m *attempt) *disk.Attempt {
	image := m.Image()
	described := &disk.Attempt{
		Owner:     m.Owner(),
		Container: m.Container(),
		Limit:     m.spec.Resources.Disk,
		HasImage:  image.ID != "" || image.Digest != "",
		Ended:     m.ended,
		Adopted:   m.IsAdopted(),
		Log:       m.Log(),
		Kill: func(reason string, cause disk.Cause) {
			// The error is ignored: do fails only after the supervisor has stopped, and then no attempt is running.
			_ = s.do(func() { stopForDisk(m, reason, cause) })
		},
	}
	for _, l := range s.damage.Layers(image.ID) {
		size := disk.Amount{Bytes: l.Bytes, Inodes: l.Inodes}
		described.Layers = append(described.Layers, disk.Layer{Dir: l.Dir, Size: size})
	}
	if guarded := m.Guarded(); guarded != nil && m.spec.Idle {
		described.Sandbox = guarded
	}
	return described
}

// stopForDisk ends an attempt because its files or its image take too much disk space. If the program has not started
// yet, or if other files have filled the disk, the outcome is task.Interrupted, so that the task may run on another node.
func stopForDisk(m *attempt, reason string, cause disk.Cause) {
	stop := &runner.Stopped{Outcome: task.Interrupted, Reason: reason, ForDisk: true}
	switch {
	case m.Container() == nil:
	case cause == disk.OthersFiles && !m.spec.Idle && m.spec.RetriesAfterLoss():
		stop.Reason = "the program was killed, although other files took most of the space: " + reason
	default:
		stop.Outcome, stop.Reason = task.Exited, "the program was killed: "+reason
	}
	m.Stop(stop, 0)
}

// imageUsers tells the image cache which images the node's containers use. It implements images.Users.
type imageUsers struct {
	supervisor *supervisor
	warm       *warm.Pool
}

// Release removes the warm containers that use the image with the given ID. It implements images.Users.
func (u imageUsers) Release(ctx context.Context, id string) { u.warm.Release(ctx, id) }

// Running returns the digests of the images that attempts may still use, by owner. It implements images.Users.
func (u imageUsers) Running() map[string][]string {
	digests := make(map[string][]string)
	// The error is ignored. The call fails only after the supervisor has stopped, and then no attempt is running.
	_ = u.supervisor.do(func() {
		for _, m := range u.supervisor.attempts {
			digest, owner := m.Image().Digest, m.Owner()
			if digest != "" && !m.done && !slices.Contains(digests[owner], digest) {
				digests[owner] = append(digests[owner], digest)
			}
		}
	})
	return digests
}
