package simulation_test

import (
	"sync"
	"testing"
	"time"

	"ecs/control/auth"
	"ecs/test/simulation"
)

// keyStores store the first admin keys of all nodes, as their disks would.
type keyStores struct {
	mu    sync.Mutex
	kept  map[string]string // by node
	told  map[string]int
	drawn int
}

func (d *keyStores) of(node string) auth.FirstKey { return keyStore{d, node} }

type keyStore struct {
	*keyStores
	node string
}

func (d keyStore) Draw() (key, secret string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.kept[d.node] == "" {
		d.drawn++
		d.kept[d.node] = "first-" + d.node
	}
	return d.kept[d.node], "secret", nil
}

func (d keyStore) Kept() (string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.kept[d.node], nil
}

func (d keyStore) Tell() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.told[d.node]++
}

func (d keyStore) Drop() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.kept, d.node)
	return nil
}

// toldBy returns the node that stores a key, and how often it has printed it.
func (d *keyStores) toldBy() (node string, times int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for node := range d.kept {
		return node, d.told[node]
	}
	return "", 0
}

// The node that stores the first admin key prints it again at its next start, because it
// may have died before it could.
func TestTheFirstAdminKeyIsToldAgain(t *testing.T) {
	keys := &keyStores{kept: map[string]string{}, told: map[string]int{}}
	simulation.Bubble(t, simulation.Options{FirstKey: keys.of}, func(c *simulation.Cluster) {
		time.Sleep(time.Minute)
		term := c.Leader()
		last := c.Controls[0]
		if last == term {
			last = c.Controls[1]
		}
		keeper, told := keys.toldBy()
		if n := c.Leader().Snapshot().KeyCount(); n != 1 || keeper != term.Name() || told == 0 {
			t.Fatalf("got %d keys, kept by %q and told %d times", n, keeper, told)
		}
		// A node whose key was not accepted has deleted it.
		keys.mu.Lock()
		keys.kept[last.Name()] = "second"
		keys.mu.Unlock()
		for _, n := range []*simulation.Control{last, term} {
			n.Crash()
			time.Sleep(time.Minute)
			n.Restart()
			time.Sleep(time.Minute)
		}
		keys.mu.Lock()
		defer keys.mu.Unlock()
		if keys.kept[last.Name()] != "" || keys.kept[term.Name()] == "" || keys.told[term.Name()] <= told {
			t.Errorf("got %v kept and %v told, before %d", keys.kept, keys.told, told)
		}
	})
}
