package container

import (
	"cmp"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"

	"ecs/internal/cgroup"
	"ecs/internal/task"
)

// With the tiny CPU weight of a sandbox, `echo hi` takes seconds on a node whose cores are busy. So a container
// has the weight of boostMilliCPU for boostFor after a call. Only the boostsPerCore containers for each core that
// were called last do, so that tasks which have reserved the whole node keep four fifths of it.
const (
	boostMilliCPU = 125
	boostFor      = 2 * time.Second
	boostsPerCore = 2
)

// StartMilliCPU returns the reservation whose CPU weight a container has until its program starts. With a tiny
// one, a start on a busy node would take many seconds, and all other starts would wait behind it.
func StartMilliCPU(r task.Resources) int64 {
	if os.Geteuid() != 0 { // only root can lower the weight afterwards
		return ownMilliCPU(r)
	}
	return max(r.MilliCPU, task.DefaultMilliCPU)
}

func ownMilliCPU(r task.Resources) int64 { return cmp.Or(r.MilliCPU, task.DefaultMilliCPU) }

// boosts are the containers of a node that have a boost, the oldest first.
type boosts struct {
	sync.Mutex
	all []*weight
}

// weight manages the CPU weight of a container with a small reservation. Such a container starts with a higher weight, so that
// it starts quickly. It drops to the weight of its reservation before its program runs, and gets more after a call and at its end.
type weight struct {
	procs      *processes
	node       *boosts
	own, start int64 // reservations

	// node guards these fields.
	expiry *time.Timer // of its last boost
	ending bool
}

func (w *weight) isFixed() bool { return w.own == w.start || w.procs.startWeight == 0 }

// set scales the weight of the start, because OCI runtimes differ in how they convert a reservation for cgroup v2.
func (w *weight) set(milliCPU int64) error {
	return cgroup.SetWeight(w.procs.cgroup, w.procs.startWeight*milliCPU/w.start)
}

// lower gives the container its own weight.
func (w *weight) lower() error {
	if w.isFixed() {
		return nil
	}
	return w.set(w.own)
}

// boost is for a container whose owner waits for an answer. Its writes can't fail once that of lower has worked.
func (w *weight) boost() {
	if w.isFixed() || w.own >= boostMilliCPU {
		return
	}
	w.node.Lock()
	defer w.node.Unlock()
	if w.ending {
		return
	}
	if !w.leaveLocked() {
		_ = w.set(boostMilliCPU)
	}
	w.expiry = time.AfterFunc(boostFor, func() {
		w.node.Lock()
		defer w.node.Unlock()
		w.endBoostLocked()
	})
	if w.node.all = append(w.node.all, w); len(w.node.all) > boostsPerCore*runtime.NumCPU() {
		w.node.all[0].endBoostLocked()
	}
}

func (w *weight) endBoostLocked() {
	if w.leaveLocked() {
		_ = w.lower()
	}
}

// leaveLocked removes the container from the node's boosts, and reports whether it had one.
func (w *weight) leaveLocked() bool {
	i := slices.Index(w.node.all, w)
	if i >= 0 {
		w.node.all = slices.Delete(w.node.all, i, i+1)
		w.expiry.Stop()
	}
	return i >= 0
}

// raise is for a container whose program has ended or is being killed.
func (w *weight) raise() {
	if w.isFixed() {
		return
	}
	w.node.Lock()
	defer w.node.Unlock()
	w.ending = true
	w.leaveLocked()
	cgroup.RaiseWeight(w.procs.cgroup)
}
