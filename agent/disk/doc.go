// Package disk decides what happens when a disk of the agent fills up.
//
// A Manager samples the free bytes and inodes of the agent's disks. It passes each sample to the pure function Decide,
// together with what occupies the disk, and carries out the actions that Decide returns. Downloads of images, copies
// for saves and input files get their space from Manager.Reserve.
//
// Things give way in this order. The levels are multiples of the minimum that tasks need, which is 1 GiB or 5 % of the
// disk, whichever is less. Each level applies to bytes and to inodes.
//
//	free space below   what happens
//	1/6 of the disk    Images that have been unused for a minute are removed.
//	5.75               Ended containers are removed at once. During a download, unused images are removed.
//	2                  The remains of failed downloads are dropped. Copies for saves are cancelled.
//	                   Then all unused images are removed, one at a time.
//	1.25               Running downloads are cancelled, and new ones wait for space.
//	1                  The disk is short. The node takes no new tasks, and input files wait for space.
//	                   Once nothing unused is left, a task of the owner who holds the most gives way.
//
// A shortage ends when 1.5 is free again, or when 1 has been free for a minute.
//
// A task gives way by being ended. A sandbox is first blocked from writing, and gets some time to delete files.
//
// These files hold the decisions, and read no clock and no disk:
//
//   - decide.go has the order.
//   - admit.go grants and refuses reservations.
//   - writer.go chooses the task that gives way, and says how much time a sandbox gets.
//   - failure.go says whether a program has failed because others have filled the disk.
//
// The package also enforces each task's own disk limit (limit.go), because that needs the same counts of files.
package disk
