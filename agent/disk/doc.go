// Package disk decides what happens when a disk of the agent fills up.
//
// A Manager samples the free bytes and inodes of the agent's disks. It passes each sample to the pure function Decide,
// together with a description of what occupies the disk. The Manager then carries out the actions that Decide returns.
// Three kinds of writes must first get their space from Manager.Reserve: image downloads, tasks' input files, and the
// temporary files that are written while a sandbox is saved as an image.
//
// The table shows what happens as a disk fills up. The "minimum" is the free space that tasks need: 1 GiB or 5 % of the
// disk, whichever is less. Each row applies to bytes and to inodes.
//
//	free space below   what happens
//	1/6 of the disk    Images that have been unused for a minute are removed.
//	5.75 x minimum     Ended containers are removed at once. During a download, unused images are removed.
//	2 x minimum        The layers of failed downloads are deleted. Saves that use a temporary file are cancelled.
//	                   Then all unused images are removed, one at a time.
//	1.25 x minimum     Running downloads are cancelled, and new ones wait for space.
//	the minimum        A shortage begins. The node takes no new tasks, and input files wait for space.
//	                   If nothing else can be removed, a task of the owner who occupies the most space is ended.
//
// A shortage ends when 1.5 times the minimum is free again, or when the minimum has been free for a minute.
//
// A sandbox is not ended at once. It is first blocked from writing, and gets some time to delete files. The code says
// that a task "gives way" when it is blocked or ended to free disk space.
//
// The following files make the decisions. Their code reads neither the clock nor the disk.
//
//   - decide.go sets the order in which space is freed.
//   - admit.go grants and refuses the requests of Manager.Reserve.
//   - writer.go chooses the task to block or end, and says how long a sandbox gets to delete files.
//   - failure.go says whether a program has failed because others have filled the disk.
//
// The package also enforces each task's own disk limit (limit.go), because that too needs the size of the task's files.
// The code calls one measurement of that size a "count".
package disk
