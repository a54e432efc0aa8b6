package images

import (
	"context"

	"ecs/internal/task"
)

// Node is what Images needs to know of the disks and the tasks of its node. Its methods are safe for concurrent use.
type Node interface {
	// Room measures the engine's disks.
	Room() Room
	// Running returns the digests of the images that attempts have received and may still use, by owner.
	Running() map[string][]string
	// Release removes the warm containers of the image with that id.
	Release(ctx context.Context, id string)
	// Claim reports whether running tasks may free room for an image. A claim lasts for about a second.
	Claim(ctx context.Context, c Claim) bool
}

// Space is an amount of a disk. An inode counts as the disk's size divided by its number of inodes, so both fields are in bytes.
type Space struct{ Bytes, Inodes int64 }

func (s Space) covers(need Space) bool { return s.Bytes >= need.Bytes && s.Inodes >= need.Inodes }

// Room is the free space of the engine's disks.
type Room struct {
	// Spare is what can be written before tasks are in danger. It is negative if they are.
	Spare Space
	// Overdraft is how far below zero a download may bring Spare if no image can be removed.
	Overdraft int64
	// Comfort is the value of Spare below which images that are not needed at present are removed.
	Comfort int64
	// Size is the size of the disk that has the least to spare.
	Size int64
}

// usable is the most that downloads may take.
func (r Room) usable() Space { return Space{r.Spare.Bytes + r.Overdraft, r.Spare.Inodes + r.Overdraft} }

// Claim asks for the room that an owner's image needs. Only an owner who holds more than this one would with the image gives way.
type Claim struct {
	Owner string
	Task  task.ID
	Need  Space
	// Sandboxes lets the claim end sandboxes if no program runs that will end by itself. Programs lets it end any task.
	Sandboxes, Programs bool
}

// roomyNode is a Node with endless disks and no tasks.
type roomyNode struct{}

func (roomyNode) Room() Room                        { return Room{Spare: Space{1 << 60, 1 << 60}} }
func (roomyNode) Running() map[string][]string      { return nil }
func (roomyNode) Release(context.Context, string)   {}
func (roomyNode) Claim(context.Context, Claim) bool { return false }
