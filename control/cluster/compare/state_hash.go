package compare

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"time"

	"ecs/control/peer"
	"ecs/control/state"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

// Hash answers the leader's request for the hash of this node's state at a mark. It refuses a leader that runs another release, because that
// release may serialize the same state differently.
func (c *Comparer) Hash(ctx context.Context, req *ecsv1.HashRequest) ([]byte, error) {
	if req.GetVersion() != c.cfg.Version {
		return nil, fmt.Errorf("this node runs %s, and the leader %s", c.cfg.Version, req.GetVersion())
	}
	return c.hashAt(ctx, req.GetIndex())
}

func (c *Comparer) hashAt(ctx context.Context, index uint64) ([]byte, error) {
	sn, err := c.takeMarked(ctx, index)
	if err != nil {
		return nil, err
	}
	sum := sha256.New()
	if err := sn.Write(&paced{ctx: ctx, to: sum}); err != nil {
		return nil, err
	}
	c.hashed.Store(index)
	return sum.Sum(nil), nil
}

// takeMarked waits until this node has applied the mark at index, and returns its state there. It
// fails if the node is far behind, or has received a snapshot instead of the mark.
func (c *Comparer) takeMarked(ctx context.Context, index uint64) (*state.Snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, peer.SyncTimeout)
	defer cancel()
	for {
		select {
		case sn := <-c.marked:
			if sn.Index() == index {
				return sn, nil
			}
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for the state at entry %d: %w", index, ctx.Err())
		}
	}
}

// pausePerByte limits hashing to about 3 MiB/s, which takes a hundredth of a CPU.
const pausePerByte = 300 * time.Nanosecond

// paced pauses after each write, so that hashing takes no time from requests.
type paced struct {
	ctx context.Context
	to  io.Writer
}

func (p *paced) Write(b []byte) (int, error) {
	if err := wait.Sleep(p.ctx, time.Duration(len(b))*pausePerByte); err != nil {
		return 0, err
	}
	return p.to.Write(b)
}
