package disk

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const mib = 1 << 20

// testNode runs a Manager on a fake disk of 100 GiB. On a disk of that size, the node takes no new tasks when less than
// 1,024 MiB are free. All sizes in the fields below are in MiB.
type testNode struct {
	*Manager
	t *testing.T

	mu sync.Mutex
	// empty is the free space, in MiB, of the disk without any programs, images or partly downloaded layers.
	empty     int64
	programs  []*program
	images    []int64
	partial   int64
	dropFails int // dropFails is how many more calls of DropPartial will fail.
	hangs     bool
	// freesLate is the delay between the deletion of a program's files and the disk reporting their space as free.
	freesLate time.Duration
	unhealthy string
	events    []string
}

// program is a fake attempt on a testNode. testNode.mu guards its fields.
type program struct {
	runtime.Container
	node *testNode

	owner     string
	written   int64
	perSecond int64 // perSecond is how many MiB the program adds to its files each second.
	scanTakes time.Duration
	image     string // image names the only layer of the program's image. The layer has 4,000 MiB.
	limit     int64
	sandbox   bool

	began   time.Time
	endedAt time.Time
	reason  string // reason is why the program was killed. It is empty if the program was not killed.
	blocked bool
}

// removalTakes is how long a program's files stay on the disk after the program has ended.
const removalTakes = 4 * time.Second

func onNode(t *testing.T, empty int64, test func(n *testNode)) {
	t.Helper()
	onChangedNode(t, empty, func(*testNode, *Config, *Node) {}, test)
}

// nodeChange replaces parts of a testNode before its Manager starts.
type nodeChange func(*testNode, *Config, *Node)

func onChangedNode(t *testing.T, empty int64, change nodeChange, test func(n *testNode)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := &testNode{t: t, empty: empty}
		cfg := Config{Measure: n.measure, Log: slog.New(slog.DiscardHandler)}
		node := Node{
			EngineDirs:   func() (string, string) { return "/d", "/d" },
			Attempts:     n.attempts,
			Cache:        n,
			SetUnhealthy: func(why string) { n.with(func() { n.unhealthy = why }) },
		}
		change(n, &cfg, &node)
		n.Manager = New(cfg)
		go n.Run(t.Context(), node) // synctest.Test waits for this goroutine to end.
		synctest.Wait()
		test(n)
	})
}

// changeAttempts makes a node pass each attempt to edit before the Manager sees it.
func changeAttempts(edit func(*Attempt)) nodeChange {
	return func(n *testNode, _ *Config, node *Node) {
		node.Attempts = func() (map[task.AttemptID]*Attempt, error) {
			all, err := n.attempts()
			for _, a := range all {
				edit(a)
			}
			return all, err
		}
	}
}

func (n *testNode) with(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
}

func (n *testNode) start(all ...*program) {
	n.with(func() {
		for _, p := range all {
			p.node = n
			p.began = time.Now()
		}
		n.programs = append(n.programs, all...)
	})
}

// explain asks the Manager why a program has failed that has just exited.
func (n *testNode) explain(p *program, f Failure) (Cause, Resource) {
	f.ExitedAt = time.Now()
	return n.Explain(n.t.Context(), p.id(), f)
}

func (n *testNode) whyUnhealthy() (reason string) {
	n.with(func() { reason = n.unhealthy })
	return reason
}

func (n *testNode) isHealthy() bool { return n.whyUnhealthy() == "" }

func (n *testNode) measure(string) (Sample, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	free := (n.empty - n.partial) * mib
	for _, image := range n.images {
		free -= image * mib
	}
	for _, p := range n.programs {
		if !p.removed() || time.Since(p.endedAt) < removalTakes+n.freesLate {
			free -= p.size()
		}
	}
	return Sample{Dir: "/d", Size: Amount{Bytes: 100 << 30}, Free: Amount{Bytes: max(0, free)}}, true
}

func (n *testNode) attempts() (map[task.AttemptID]*Attempt, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := map[task.AttemptID]*Attempt{}
	for _, p := range n.programs {
		if p.removed() {
			continue
		}
		a := &Attempt{Owner: p.owner, Container: p, Limit: p.limit * mib, HasImage: true, Kill: p.kill, Log: n.cfg.Log}
		// As in a real agent, the attempt is reported as ended only some time after its program has exited. During that
		// time, a scan of the program's files already finds nothing.
		a.Ended = p.ended() && time.Since(p.endedAt) > removalTakes/2
		if p.image != "" {
			a.Layers = []Layer{{Dir: p.image, Size: Amount{Bytes: 4000 * mib}}}
		}
		if p.sandbox {
			a.Sandbox = p
		}
		all[p.id()] = a
	}
	return all, nil
}

func (n *testNode) DropPartial(context.Context) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.dropFails > 0 {
		n.dropFails--
		return errors.New("a prune operation is already running")
	}
	if n.partial > 0 {
		n.events = append(n.events, "partial")
	}
	n.partial = 0
	return nil
}

func (n *testNode) RemoveUnused(ctx context.Context) (found bool) {
	takes := 300 * time.Millisecond
	n.with(func() {
		found = len(n.images) > 0
		if n.hangs {
			takes = time.Hour
		}
	})
	if !found || wait.Sleep(ctx, takes) != nil {
		return false
	}
	n.with(func() {
		n.images = n.images[1:]
		n.events = append(n.events, "image")
	})
	return true
}

func (n *testNode) RemoveIdle(context.Context, Amount) bool { return false }

func (p *program) id() task.AttemptID {
	return task.AttemptID{Task: task.ID(fmt.Sprint(slices.Index(p.node.programs, p)))}
}

func (p *program) ended() bool   { return !p.endedAt.IsZero() && !time.Now().Before(p.endedAt) }
func (p *program) removed() bool { return p.ended() && time.Since(p.endedAt) > removalTakes }

func (p *program) size() int64 {
	ran := time.Since(p.began)
	if p.ended() {
		ran = p.endedAt.Sub(p.began)
	}
	return p.written*mib + int64(ran.Seconds()*float64(p.perSecond*mib))
}

// Written returns the size of the program's files. As with a real container, the result is 0 once the program has
// ended.
func (p *program) Written(ctx context.Context) (written runtime.Written, err error) {
	if err := wait.Sleep(ctx, p.scanTakes); err != nil {
		return written, err
	}
	p.node.with(func() {
		if !p.ended() {
			written = runtime.Written{Bytes: p.size(), Inodes: 1}
		}
	})
	return written, nil
}

func (p *program) LayerSize(context.Context) (written runtime.Written, err error) {
	p.node.with(func() { written.Bytes = p.size() })
	return written, nil
}

func (p *program) kill(reason string, _ Cause) {
	p.node.with(func() {
		p.reason = reason
		p.node.events = append(p.node.events, "kill "+p.owner)
		if !p.ended() {
			p.endedAt = time.Now()
		}
	})
}

func (p *program) write(size int64) { p.node.with(func() { p.written = size }) }
func (p *program) exit()            { p.node.with(func() { p.endedAt = time.Now() }) }

func (p *program) wasKilled() (killed bool) {
	p.node.with(func() { killed = p.reason != "" })
	return killed
}

func (p *program) isBlocked() (blocked bool) {
	p.node.with(func() { blocked = p.blocked })
	return blocked
}

func (p *program) KillWriters(context.Context, string, bool) {}
func (p *program) BlockWrites(block bool)                    { p.node.with(func() { p.blocked = block }) }
func (p *program) WasWarned() bool                           { return false }
