// Package disk decides what happens when a disk of the agent fills up.
//
// A Manager samples the free bytes and inodes of the agent's disks. It passes each sample to the pure function Decide,
// together with a description of what occupies the disk. The Manager then carries out the actions that Decide returns.
// Three kinds of writes must first get their space from Manager.Reserve: image downloads, tasks' input files, and the
// temporary copies that are made while a sandbox is saved.
//
// The table shows what happens as a disk fills up. The "minimum" is the free space that tasks need: 1 GiB or 5 % of the
// disk, whichever is less. A plain number in the left column is a multiple of that minimum, so 2 means twice the
// minimum. Each row applies to bytes and to inodes.
//
//	free space below   what happens
//	1/6 of the disk    Images that have been unused for a minute are removed.
//	5.75               Ended containers are removed at once. During a download, unused images are removed.
//	2                  The layers of failed downloads are deleted. Temporary copies of sandboxes are cancelled.
//	                   Then all unused images are removed, one at a time.
//	1.25               Running downloads are cancelled, and new ones wait for space.
//	1                  A shortage begins. The node takes no new tasks, and input files wait for space.
//	                   Once nothing unused is left, a task of the owner who occupies the most gives way.
//
// A shortage ends when 1.5 times the minimum is free again, or when the minimum has been free for a minute.
//
// A task that "gives way" is ended to free its disk space. If the task is a sandbox, it is first only blocked from
// writing, and gets some time to delete files.
//
// The following files make the decisions. Their code reads neither the clock nor the disk.
//
//   - decide.go sets the order in which space is freed.
//   - admit.go grants and refuses reservations.
//   - writer.go chooses the task to block or end, and says how long a sandbox gets to delete files.
//   - failure.go says whether a program has failed because others have filled the disk.
//
// The package also enforces each task's own disk limit (limit.go), because both jobs need the size of the tasks' files.
// One measurement of that size is called a count.
package disk
