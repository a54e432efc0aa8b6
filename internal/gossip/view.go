package gossip

import (
	"maps"
	"slices"
	"strings"
	"sync"
)

// view is the members that one member lists. It follows memberlist, except that a member which
// memberlist reports dead stays listed as long as it answers calls; see calls.go.
//
// An agent lists no other agents. It has no use for them, and calling all of them would cost
// the square of their number.
type view struct {
	name string // this member's own, in memberlist

	mu       sync.Mutex
	self     Member
	listed   map[string]Member   // by name, including this member
	controls map[string]Member   // the control nodes among listed
	live     map[string]string   // the addresses of all others that memberlist takes for alive, by name
	absent   map[string]*absence // those that were listed when memberlist reported them dead, by name

	changed, controlsChanged chan struct{}
}

func newView(name string, self Member) *view {
	v := &view{name: name, self: self, listed: make(map[string]Member), controls: make(map[string]Member), live: make(map[string]string),
		absent: make(map[string]*absence), changed: make(chan struct{}), controlsChanged: make(chan struct{})}
	v.listLocked(name, self)
	return v
}

// Self returns this member's own metadata.
func (v *view) Self() Member {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.self
}

// Snapshot returns the members that this one believes to be alive, including itself, sorted
// by id. On an agent the others are only control nodes. It copies and sorts all members, so
// use Controls where that is enough.
func (v *view) Snapshot() []Member { return v.sorted(v.listed) }

// Controls returns the control nodes of Snapshot. Its cost does not depend on the number of agents.
func (v *view) Controls() []Member { return v.sorted(v.controls) }

func (v *view) sorted(members map[string]Member) []Member {
	v.mu.Lock()
	all := slices.AppendSeq(make([]Member, 0, len(members)), maps.Values(members))
	v.mu.Unlock()
	slices.SortFunc(all, func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
	return all
}

// Changed returns a channel that is closed at the next change of Snapshot.
func (v *view) Changed() <-chan struct{} {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.changed
}

// ControlsChanged returns a channel that is closed at the next change of Controls.
func (v *view) ControlsChanged() <-chan struct{} {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.controlsChanged
}

// changeSelf changes this member's metadata, unless the result is too large.
func (v *view) changeSelf(change func(*Member)) (changed bool, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	next := v.self
	if change(&next); next == v.self {
		return false, nil
	}
	if _, err := encode(next); err != nil {
		return false, err
	}
	v.self = next
	v.listLocked(v.name, next)
	return true, nil
}

// alive records that memberlist takes a member for alive.
func (v *view) alive(name string, member Member) {
	if name == v.name {
		return // our own metadata is newer than what others return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.live[name] = member.GossipAddr
	delete(v.absent, name)
	if v.self.isControl() || member.isControl() {
		v.listLocked(name, member)
	} else {
		v.dropLocked(name)
	}
}

// dead records that memberlist takes a member for dead, or that it has left.
func (v *view) dead(name string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.live, name)
	if member, listed := v.listed[name]; listed && name != v.name && v.absent[name] == nil {
		v.absent[name] = newAbsence(member.GossipAddr)
	}
}

// others returns how many other members memberlist takes for alive.
func (v *view) others() int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return len(v.live)
}

// liveAddrs returns the addresses of the members that memberlist takes for alive, including this one.
func (v *view) liveAddrs() map[string]bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	addrs := make(map[string]bool, len(v.live)+1)
	addrs[v.self.GossipAddr] = true
	for _, addr := range v.live {
		addrs[addr] = true
	}
	return addrs
}

func (v *view) listLocked(name string, member Member) {
	if old, listed := v.listed[name]; listed && old == member {
		return
	}
	v.dropLocked(name) // its role may have changed
	v.listed[name] = member
	renew(&v.changed)
	if member.isControl() {
		v.controls[name] = member
		renew(&v.controlsChanged)
	}
}

func (v *view) dropLocked(name string) {
	if _, listed := v.listed[name]; listed {
		delete(v.listed, name)
		renew(&v.changed)
	}
	if _, listed := v.controls[name]; listed {
		delete(v.controls, name)
		renew(&v.controlsChanged)
	}
}

// renew wakes those who wait for a channel, and replaces it.
func renew(signal *chan struct{}) {
	close(*signal)
	*signal = make(chan struct{})
}
