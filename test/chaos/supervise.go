package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"ecs/proto/api"
	"ecs/test/chaos/check"
)

const (
	// gaveUp is the exit status with which a control node gives up, and restartAfter the pause
	// after which its systemd unit starts it again.
	gaveUp       = 1
	restartAfter = time.Second
)

// mayFail sets whether the node's process may end with the status gaveUp.
func (n *node) mayFail(may bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.failing = may
}

// supervise does what systemd would do: it starts the node again whenever it has failed, until
// stop is called. Nothing else may start or end the node meanwhile.
func (n *node) supervise() (stop func() (restarts int, err error)) {
	n.mayFail(true)
	ctx, cancel := context.WithCancel(context.Background())
	var (
		watch    sync.WaitGroup
		restarts int
		err      error
	)
	watch.Go(func() {
		for err == nil {
			select {
			case <-n.processEnded:
			case <-ctx.Done():
				return
			}
			pauseFor(ctx, restartAfter)
			restarts++
			err = n.start() // launch has recorded any other status than gaveUp
		}
	})
	return func() (int, error) {
		n.mayFail(false)
		cancel()
		watch.Wait()
		return restarts, err
	}
}

// survived returns a fault like f during which a control node may fail and is started again.
// It ends when the node is back. An agent has to keep running.
func survived(f maker) maker {
	return func(ctx context.Context, b *blow, n *node) (func() (string, error), error) {
		if !n.control {
			return f(ctx, b, n)
		}
		stop := n.supervise()
		repair, err := f(ctx, b, n)
		if err != nil {
			_, late := stop()
			return nil, errors.Join(err, late)
		}
		return func() (string, error) {
			bit, err := repair()
			return bit, errors.Join(err, n.rejoined(ctx, b, stop))
		}, nil
	}
}

// rejoined waits until a supervised control node has its vote again and the leader has found its
// state equal to the others, and then ends the supervision. If that takes too long, the checks
// report it.
func (n *node) rejoined(ctx context.Context, b *blow, stop func() (int, error)) error {
	within, cancel := context.WithTimeout(ctx, check.RejoinWithin)
	defer cancel()
	began := time.Now()
	var target uint64 // a comparison after this index is new, and the clients keep the log growing
	late := until(within, n.name+" is a voter again, with the same state", func() bool {
		infos := n.c.infos(within)
		if !whole(infos) {
			return false
		}
		if target == 0 {
			for _, info := range infos {
				target = max(target, info.Applied)
			}
		}
		compared := infos[n.name].Comparison
		return compared != nil && compared.Index > target && len(compared.Equal) == len(controlZones)
	})
	b.note.Stranded = late != nil
	restarts, err := stop()
	b.after = fmt.Sprintf("; back after %.1fs and %d restarts", time.Since(began).Seconds(), restarts)
	if late != nil {
		b.after = "; it did not come back"
		return errors.Join(late, err)
	}
	return err
}

// infos returns what each control node that answers says about the cluster.
func (c *cluster) infos(ctx context.Context) map[string]*api.Cluster {
	infos := make(map[string]*api.Cluster)
	for _, n := range c.controls() {
		one, cancel := context.WithTimeout(ctx, time.Second)
		if info, err := n.client.Cluster(one); err == nil {
			infos[n.name] = info
		}
		cancel()
	}
	return infos
}

// whole reports whether all control nodes are ready, and agree that all of them vote.
func whole(infos map[string]*api.Cluster) bool {
	for _, info := range infos {
		if !info.Health.Ready || len(info.Voters) != len(controlZones) || slices.ContainsFunc(info.Voters, func(v api.Voter) bool { return !v.Voter }) {
			return false
		}
	}
	return len(infos) == len(controlZones)
}
