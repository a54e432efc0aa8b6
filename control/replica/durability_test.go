package replica

import (
	"errors"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// slowLog delays writes while held is set.
type slowLog struct {
	raft.LogStore
	mu   sync.Mutex
	held chan struct{} // nil: writes are not delayed
	err  error         // returned by delayed writes
}

func (l *slowLog) hold() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.held = make(chan struct{})
}

func (l *slowLog) release(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.held)
	l.held, l.err = nil, err
}

func (l *slowLog) StoreLogs(logs []*raft.Log) error {
	l.mu.Lock()
	held := l.held
	l.mu.Unlock()
	if held == nil {
		return l.LogStore.StoreLogs(logs)
	}
	<-held
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return l.err
	}
	return l.LogStore.StoreLogs(logs)
}

func withSlowLogs(cfg *Config) {
	cfg.Stores = &Stores{Log: &slowLog{LogStore: cfg.Stores.Log}, Stable: cfg.Stores.Stable, Snapshots: cfg.Stores.Snapshots}
}

func (m *member) log() *slowLog { return m.node.cfg.Stores.Log.(*slowLog) }

// early fails the test if the proposal has already been answered.
func early(t *testing.T, answer chan error) {
	t.Helper()
	synctest.Wait()
	if len(answer) > 0 {
		err := <-answer
		t.Errorf("answered with %v before this node's disk had it", err)
		answer <- err
	}
}

// If the leader stops before it has written some entries, no client was told about them.
func TestLeaderStopsBeforeItHasWrittenItsEntries(t *testing.T) {
	bubbleWith(t, 3, withSlowLogs, func(t *testing.T, c *cluster) {
		l := c.leader()
		l.mustSubmit("before")
		l.log().hold()
		answer := make(chan error, 1)
		go func() {
			_, err := l.submit(t.Context(), "a")
			answer <- err
		}()
		time.Sleep(2 * time.Second)
		early(t, answer)
		broken := syscall.EIO
		l.log().release(broken)
		if err := <-l.ended; !errors.Is(err, broken) {
			t.Errorf("the leader ended with %v", err)
		}
		if err := <-answer; !errors.Is(err, ErrUnknown) {
			t.Errorf("answered with %v", err)
		}
		l.cancel()
		l.cancel = nil
		c.leader().mustSubmit("after")
		l.restart()
		if sn := c.settled(); sn.Task("before") == nil || sn.Task("after") == nil {
			t.Error("an accepted task is missing")
		}
	})
}

func TestTheLeaderWritesBeforeItCommits(t *testing.T) {
	for _, voters := range []int{1, 3} {
		bubbleWith(t, voters, withSlowLogs, func(t *testing.T, c *cluster) {
			l := c.leader()
			l.mustSubmit("before")
			l.log().hold()
			answer := make(chan error, 1)
			go func() {
				_, err := l.submit(t.Context(), "a")
				answer <- err
			}()
			time.Sleep(2 * time.Second)
			early(t, answer)
			for _, m := range c.nodes {
				if m.store.Snapshot().Task("a") != nil {
					t.Errorf("%s applied an entry that the leader's disk does not have", m.name)
				}
			}
			l.log().release(nil)
			if err := <-answer; err != nil {
				t.Error(err)
			}
			if c.settled().Task("a") == nil {
				t.Error("task a is missing")
			}
		})
	}
}
