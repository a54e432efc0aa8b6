package state_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"runtime"
	"testing"

	"ecs/control/state"
	"ecs/internal/objectstore"
	"ecs/internal/task"
	"ecs/internal/version"
	"ecs/test/harness/scale"
)

// failTwice adds tasks whose first two attempts fail with much output, and whose third succeeds without any. That is the
// worst case for the share of earlier attempts in the state.
func failTwice(w *world, logVersion uint32, from, to int) {
	n := aNode("01jdzn0de00000000000000000")
	n.Capacity = task.Capacity{MilliCPU: 1 << 40, Memory: 1 << 60}
	w.byLogVersion(logVersion, state.Register{Node: n})
	epoch, output := w.node(n.ID).Epoch, bytes.Repeat([]byte("x"), task.HeadBytes)
	stream := task.Stream{Head: output, Bytes: 1 << 20, Kept: 1 << 20, SHA256: sha256.Sum256(output), Stored: objectstore.NewName("stdout")}
	empty, digest := task.Stream{SHA256: sha256.Sum256(nil)}, fmt.Sprintf("sha256:%x", stream.SHA256)
	failed := task.Result{Outcome: task.Exited, HasExit: true, ExitCode: 1, Stdout: stream, Stderr: stream}
	succeeded := task.Result{Outcome: task.Exited, HasExit: true, Stdout: empty, Stderr: empty, ImageDigest: digest, Node: n.ID}
	for i := from; i < to; i++ {
		id := taskID(i)
		w.byLogVersion(logVersion, state.Submit{Task: aTask(id, keyed(string(id)), func(t *task.Task) { t.Spec.ProgramRetries = 2 })})
		for i, result := range []task.Result{failed, failed, succeeded} {
			attempt := task.AttemptID{Task: id, Attempt: i + 1, Epoch: epoch}
			w.byLogVersion(logVersion, state.Place{Decisions: []state.Decision{{Task: id, Attempt: i + 1, Node: n.ID, Epoch: epoch}}})
			w.byLogVersion(logVersion, state.Finish{AttemptID: attempt, Result: result, StartedAt: w.now})
			w.byLogVersion(logVersion, state.Resume{Waited: []state.Waited{{Task: id, Attempt: i + 1}}})
		}
		w.log = nil
	}
}

func liveHeap() float64 {
	runtime.GC()
	runtime.GC() // pools are emptied only by the second collection
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}

// Log version 9 gives the state of release 1.4.0, which kept no output of earlier attempts.
func TestEarlierAttemptsAddAtMostAQuarterToTheState(t *testing.T) {
	tasks, used := scale.Of(500, 100_000), map[uint32]float64{}
	for _, logVersion := range []uint32{9, version.Log} {
		w := newWorld(t)
		failTwice(w, logVersion, tasks, tasks+50) // the first tasks pay for what is allocated only once
		before := liveHeap()
		failTwice(w, logVersion, 0, tasks)
		used[logVersion] = (liveHeap() - before) / float64(tasks)
		if last := w.task(taskID(tasks - 1)); !last.Result.Succeeded() || (last.OutputOf(2) != nil) != (logVersion > 9) {
			t.Fatalf("log version %d: got %+v, want the output of earlier attempts only after version 9", logVersion, last)
		}
	}
	t.Logf("a task takes %.0f bytes, and took %.0f", used[version.Log], used[9])
	if ratio := used[version.Log] / used[9]; ratio > 1.25 {
		t.Errorf("got %.2f times the memory, want at most 1.25", ratio)
	}
}
