package health

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"ecs/control/replica/storage"
	"ecs/internal/gossip"
	"ecs/internal/wait"
	"ecs/proto/api"
)

// lowSpace is the free space in bytes below which health warns. It is far above storage.MinFree,
// so that an operator has time to act.
const lowSpace = 1 << 30

// checkDisk fails if the node can't write to its data directory, or could not start on it. It
// warns long before that.
func (r *Reporter) checkDisk() (c api.Check, warnings []string) {
	c = api.Check{Name: "disk", OK: true}
	if r.cfg.DataDir == "" {
		return c, nil
	}
	if err := tryWriting(r.cfg.DataDir); err != nil {
		return api.Check{Name: c.Name, Detail: "can't write to the data directory: " + err.Error()}, nil
	}
	free, err := storage.FreeSpace(r.cfg.DataDir)
	if err != nil {
		return api.Check{Name: c.Name, Detail: err.Error()}, nil
	}
	text := fmt.Sprintf("the disk of control node %s has only %d MiB free, and the node needs %d MiB to start (runbook: A disk is full)",
		r.cfg.Name, free>>20, storage.MinFree>>20)
	switch {
	case free < storage.MinFree:
		c.OK, c.Detail = false, text
	case free < lowSpace:
		warnings = append(warnings, text)
	}
	return c, warnings
}

// tryWriting writes and removes a small file.
func tryWriting(dir string) error {
	f, err := os.CreateTemp(dir, ".health-")
	if err != nil {
		return err
	}
	_, err = f.WriteString("ok")
	return errors.Join(err, f.Close(), os.Remove(f.Name()))
}

// damagedFiles returns a warning while the damaged files that this node has set aside still exist. The node has repaired its data, but an
// operator has yet to check the disk.
func (r *Reporter) damagedFiles() []string {
	aside, ok := r.cfg.Raft.SetAside()
	if !ok {
		return nil
	}
	return []string{fmt.Sprintf("control node %s replaced its data at %s, because %s. Check its disk, and then delete %s (runbook: The data of a control node is damaged)",
		r.cfg.Name, aside.Time.UTC().Format(time.RFC3339), aside.Reason, aside.Dir)}
}

// damaged reports whether this node has damaged files, which it may have replaced already.
func (r *Reporter) damaged() bool {
	_, replaced := r.cfg.Raft.SetAside()
	return replaced || r.cfg.Raft.Damage() != nil
}

// publishEvery is how often a node updates what gossip says about its disk.
const publishEvery = 5 * time.Second

// Publish gossips the condition of this node's disk until ctx ends. Every node must be able to warn about it, because an operator's request
// may reach any node.
func (r *Reporter) Publish(ctx context.Context) error {
	for r.cfg.DataDir != "" {
		if err := wait.Sleep(ctx, publishEvery); err != nil {
			return err
		}
		free, err := storage.FreeSpace(r.cfg.DataDir)
		low, damaged := err == nil && free < lowSpace, r.damaged()
		if self := r.cfg.Gossip.Self(); self.LowDisk != low || self.Damaged != damaged {
			r.cfg.Gossip.Update(func(m *gossip.Member) { m.LowDisk, m.Damaged = low, damaged })
		}
	}
	return nil
}

// othersDisks returns warnings about what the other control nodes have published.
func (r *Reporter) othersDisks(members []gossip.Member) (warnings []string) {
	for _, m := range members {
		if m.LowDisk && m.ID != r.cfg.ID {
			warnings = append(warnings, fmt.Sprintf("the disk of control node %s has less than %d MiB free (runbook: A disk is full)", m.Name, lowSpace>>20))
		}
		if m.Damaged && m.ID != r.cfg.ID {
			warnings = append(warnings, fmt.Sprintf("control node %s has found damaged files (runbook: The data of a control node is damaged)", m.Name))
		}
	}
	return warnings
}
