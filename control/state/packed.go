package state

import (
	"crypto/sha256"
	"fmt"

	"google.golang.org/protobuf/proto"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// packedTask is a finished task as a marshalled message. There may be 100,000 finished
// tasks, and few are read again. As a task.Task each would take about 25 allocations, which
// the garbage collector would have to scan.
type packedTask struct {
	id      fixedID
	message []byte // never changed; equal tasks have equal bytes, because snapshots contain them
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

func pack(t *task.Task) packedTask {
	message, err := proto.MarshalOptions{Deterministic: true}.Marshal(wire.FromTask(t))
	if err != nil {
		panic(fmt.Sprintf("pack task %s: %v", t.ID, err)) // impossible: it was unmarshalled from such messages
	}
	return packedTask{id: toFixedID(t.ID), message: message}
}

func (a packedTask) unmarshal() *ecsv1.Task {
	m := new(ecsv1.Task)
	if err := proto.Unmarshal(a.message, m); err != nil {
		panic(fmt.Sprintf("unpack a task: %v", err)) // impossible: pack marshalled it
	}
	return m
}

func (a packedTask) unpack() *task.Task { return wire.ToTask(a.unmarshal()) }
