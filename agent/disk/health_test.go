package disk

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestAShortageOfASeparateDataDiskIsRemembered(t *testing.T) {
	fullDataDisk := func(n *testNode, cfg *Config, _ *Node) {
		cfg.DataDir = "/data"
		cfg.Measure = func(dir string) (Sample, bool) {
			if dir == "/data" {
				return Sample{Dir: dir, Device: 2, Size: Amount{Bytes: 100 << 30}}, true
			}
			return n.measure(dir)
		}
	}
	onChangedNode(t, 50_000, fullDataDisk, func(n *testNode) {
		began := time.Now()
		time.Sleep(2 * time.Second)
		if !n.WasShortSince(n.t.Context(), began) {
			t.Errorf("the shortage is forgotten, although the node says: %s", n.whyUnhealthy())
		}
	})
}

// A shortage of bytes turns into a shortage of inodes, without the node being healthy in between.
func TestTheNodeNamesTheCauseThatLasts(t *testing.T) {
	var freeInodes atomic.Int64
	freeInodes.Store(1e6)
	withInodes := func(n *testNode, cfg *Config, _ *Node) {
		cfg.Measure = func(dir string) (Sample, bool) {
			s, ok := n.measure(dir)
			s.Size.Inodes = 1e6
			s.Free.Inodes = freeInodes.Load()
			return s, ok
		}
	}
	onChangedNode(t, 500, withInodes, func(n *testNode) {
		freeInodes.Store(10)
		n.with(func() { n.empty = 50_000 })
		time.Sleep(2 * time.Second)
		if !strings.Contains(n.whyUnhealthy(), "inodes") {
			t.Errorf("50,000 MiB and 10 inodes are free, and the node says: %s", n.whyUnhealthy())
		}
	})
}
