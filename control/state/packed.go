package state

import (
	"crypto/sha256"
	"fmt"

	"google.golang.org/protobuf/proto"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// packedTask locates a finished task's marshalled message in the arena. There may be
// 100,000 finished tasks, and hardly one is read again. Each would take about 25
// allocations as a task.Task, which the garbage collector would have to scan. So neither
// the messages nor the index entries contain pointers.
type packedTask struct {
	id fixedID
	at location
}

func (a packedTask) less(b packedTask) bool { return string(a.id[:]) < string(b.id[:]) }

// fixedID is a task's ID as an array, which needs no pointer.
type fixedID [26]byte

func toFixedID(id task.ID) fixedID {
	if len(id) == len(fixedID{}) { // the length of a ULID, which all new IDs have
		return fixedID([]byte(id))
	}
	sum := sha256.Sum256([]byte(id))
	return fixedID(sum[:len(fixedID{})])
}

// unmarshalPacked reads a finished task's message from the arena's blocks.
func unmarshalPacked(blocks [][]byte, at location) *ecsv1.Task {
	m := new(ecsv1.Task)
	if err := proto.Unmarshal(messageAt(blocks, at), m); err != nil {
		panic(fmt.Sprintf("unpack a task: %v", err)) // packTask marshalled it
	}
	return m
}

func taskAt(blocks [][]byte, at location) *task.Task {
	return wire.ToTask(unmarshalPacked(blocks, at))
}

// packTask stores a finished task, and replaces its earlier message.
func (x *indexes) packTask(t *task.Task) {
	message, err := proto.MarshalOptions{}.MarshalAppend(x.scratch[:0], wire.FromTask(t))
	if err != nil {
		panic(fmt.Sprintf("pack task %s: %v", t.ID, err)) // impossible: it was unmarshalled from such messages
	}
	x.scratch = message
	at := x.arena.add(message)
	before, known := x.packed.insert(packedTask{id: toFixedID(t.ID), at: at})
	if known {
		x.release(before.at)
	}
}

// removePacked removes a task, if it is a finished one.
func (x *indexes) removePacked(id task.ID) {
	if p, known := x.packed.remove(packedTask{id: toFixedID(id)}); known {
		x.release(p.at)
	}
}

// release removes a message from the arena, and compacts the arena if it wastes too much
// memory.
func (x *indexes) release(at location) {
	x.arena.remove(at)
	if block, wasteful := x.arena.sparsest(); wasteful {
		x.moveMessages(block)
	}
}

// moveMessages moves the needed messages of a block to others. The block is then dropped.
func (x *indexes) moveMessages(block uint32) {
	if x.arena.used[block] == 0 {
		x.arena.dropBlock(block) // it became empty while it was the open block
		return
	}
	for from, message := range x.arena.messages(block) {
		m := unmarshalPacked(x.arena.blocks, from)
		n := toFixedID(task.ID(m.GetId()))
		if p, known := x.packed.work.Get(packedTask{id: n}); !known || p.at != from {
			continue
		}
		to := x.arena.add(message)
		x.packed.insert(packedTask{id: n, at: to})
		x.arena.remove(from)
		if x.arena.used[block] == 0 {
			return
		}
	}
}
