// Package disk decides what happens when a disk of the agent fills up.
//
// A Manager samples the free bytes and inodes of the agent's disks. It passes each sample to the pure function Decide,
// together with a description of what occupies the disk. The Manager then carries out the actions that Decide returns.
// Three kinds of writes must first get their space from Manager.Reserve: image downloads, tasks' input files, and the
// temporary copy of a sandbox's files that the agent makes to save the sandbox as an image.
//
// The table shows what happens as a disk fills up. The "minimum" is the free space that tasks need: 1 GiB or 5 % of the
// disk, whichever is less. Each row applies to bytes and to inodes.
//
//	free space below   what happens
//	1/6 of the disk    Images that have been unused for a minute are removed.
//	5.75 x minimum     Ended containers are removed at once. During a download, unused images are removed.
//	2 x minimum        The layers of failed downloads are deleted. Saves with a temporary copy are cancelled.
//	                   Then unused images are removed, one at a time, until 2 x minimum is free.
//	1.25 x minimum     Running downloads are cancelled, and new ones wait for space.
//	the minimum        A shortage begins. The node takes no new tasks, and input files wait for space.
//	                   If nothing else can be removed, and tasks have filled the disk, one task is evicted.
//	                   It belongs to the owner who uses the most space.
//	1/4 x minimum      The disk is "about to be full". Tasks are evicted sooner, and grace periods are shorter.
//	1/16 x minimum     The disk is "full". Writes are assumed to fail, and no sandbox gets a grace period.
//
// A shortage ends when 1.5 times the minimum is free again, or when the minimum has been free for a minute.
//
// A task can also be evicted to make space for a reservation, if the requesting task has no other node to go to. The
// evicted task's owner must use more space than the requester would use afterwards.
//
// To evict an ordinary task, the Manager ends it. The task is retried unless it has filled the disk itself.
// To evict a sandbox, the Manager kills its writing processes, blocks
// its writes, and gives it a grace period for deleting files. That period is 5 minutes, or at most 10 seconds if other
// owners need the node. The sandbox is ended only if the space is still needed afterwards.
//
// The following files make the decisions. Their code reads neither the clock nor the disk.
//
//   - decide.go sets the order in which space is freed.
//   - admit.go grants and refuses the requests of Manager.Reserve.
//   - usage.go adds up the space that each owner uses, and chooses the task to evict.
//   - evict.go says when a task is evicted, and how long a sandbox's grace period is.
//   - failure.go says whether a program has failed because others have filled the disk.
//
// The Manager learns the size of a task's files by scanning them, as du does (scanner.go). It uses the same scans to
// enforce each task's own disk limit (limit.go).
package disk
