// Command chaos injects faults into a cluster of real processes while clients use it, and
// checks its guarantees afterwards; see docs/internals/testing.md.
//
// Every node has its own network namespace. Most agents run their tasks as processes
// (package procs), so that there are thousands of them. Some are complete ecs-agents with
// ecs-fence, ecs-init and the machine's engine, for a part of the tasks. The former test
// leases, sessions, the replicated state and the API; only the latter test that a
// container ends with its lease.
//
// # The cluster
//
// Three control nodes and six agents run in three zones. Each node has its own wall clock, and its own ext4 file system
// on a loop device. Sixteen clients submit, read and cancel tasks over TLS and HTTP/2, and retry through other control
// nodes. Three more clients run a few dozen tasks in containers, on the agents d1 and d2. Failures of ecs-init and
// ecs-fence themselves are tested in test/system instead.
//
// # Faults
//
// Four groups of nodes suffer faults at the same time: the control nodes, two groups of agents with plain processes,
// and the agents with containers. Only one control node is affected at a time, so that a majority remains.
//
//   - A process is killed or stopped, for less and for more than a lease. An agent's private Docker Engine is killed.
//   - A node loses its network completely, towards some nodes or in one direction. Packets are dropped, and connections
//     are left half open.
//   - A node leaves the cluster and rejoins.
//   - An agent is half-broken: its registry is away or silent, an image or a file of it is missing, or starts are
//     refused, are slow or hang.
//   - A disk is full: a file takes every free block, four times a second. Control nodes are also started on such a
//     disk.
//   - Writes fail with EPERM, because all files are marked as immutable. Or they hang, because the file system is
//     frozen for up to 12 s.
//   - A file of the Raft log, a snapshot, the journal or the spool is changed, cut or deleted. In the log, the damage
//     is within a file's last 256 KiB. The node is killed before the damage or, except for the journal, some seconds
//     after it.
//   - A wall clock jumps ahead or back by 2 to 9 hours, for some seconds. The times of files and Docker Engine's clock
//     do not jump.
//   - The object store, which is gofakes3, fails, hangs or throttles for 12 to 16 s, or loses its responses. Afterwards
//     the agent p2 or p3 is killed, and its disk is deleted. The agent p4 can never use the store, so the leader copies
//     its results.
//   - The registry responds with 429 or 502, allows one pull a second, or sends no layers, for up to 25 s.
//
// During a fault of its disk or files, a control node may exit with status 1, and is started again after a second. The
// next fault of a control node waits until all three vote again. An agent must keep running.
//
// # Workloads
//
// By default, a third of the tasks, and all tasks in containers, leave a file. With a store, all agents are killed at
// the end, their disks are deleted, and then every result is read. Each fault of the registry or of the store begins
// together with a small batch in containers, whose image is in that source and on no agent.
//
// Three more clients call "ecsctl run" with its stdout in a new file, at the end of an old file, and in a pipe. Half of
// their programs fail once. A later attempt writes the same output, other output or less. What each call has printed is
// in the run's directory "redirected".
//
// A fifth of the processes have GPUs, and so have half of the containers, except with -docker. The GPUs of containers
// are loop devices, to which each program writes a mark that must still be there at its end.
//
// With -batches, the cluster keeps only 20 records, and three clients submit batches of 100 processes. Items have small
// output, output beyond 8 KiB, or a file too. No result is read before all agents have been killed.
//
// With -pauses, the only agents are d1 and d2, whose disks are deleted too. Four clients each keep changing files in a
// sandbox, pausing it, resuming it and reading all its files. They interrupt one pause in eight. At the end, each
// sandbox is paused, and is resumed after both agents have lost their disks. Two more clients have sandboxes that are
// saved every second. They rarely pause them, and leave them running when the disks are lost.
//
// With -backups, the cluster also makes backups. The newest one is deleted, cut, changed or replaced by an older one,
// and the store refuses all writes until a deleted batch has left it. During and after each of these faults, doctor and
// "backup test" are asked about the backups. "-only backup" selects these faults.
//
// With -drill, all packets of the leader or of a zone are dropped. A task is submitted through the other control nodes
// every 100 ms until one is accepted.
//
// With -mistake, the run succeeds if the matching check of package check finds the deliberate bug: S5 for margin, S6
// for once, S8 for key, S4 for token and S29 for attempts. On a busy machine, margin may go undetected.
//
// # What a run needs
//
// A run needs root, loop devices and ext4, and only one run can be active on a machine. It uses the network
// 10.219.77.0/24, and creates namespaces, a bridge and mounts whose names begin with "ecsx". These are removed even if
// the run is killed. The machine's own engine, file systems and clock are not harmed.
//
// # When a run fails
//
// A failed run ends by printing the failed checks (see "go doc ./test/chaos/check") and the run's directory. That
// directory has each node's "daemon.log" and disk. Open a disk with "mount -o loop data.img data". The files
// "witness/TASK.ATTEMPT.NODE.PID-START" have the heartbeats that each task's program wrote while it ran, as nanoseconds
// of "CLOCK_BOOTTIME".
//
//  1. Pick a task ID from the failure message. Run "grep TASK */daemon.log", and look at the task's files in "witness".
//  2. For overlapping attempts (check S5), compare the earlier attempt's last heartbeat with the leader's log lines
//     "session" and "agent lost", and with the placement of the next attempt.
//  3. For a missed time limit (checks L1 to L3), search the control nodes' logs for "term" to find leader elections.
//  4. Run the same seed again. A seed always gives the same faults and tasks, but real processes may react differently.
//     "test/simulation" makes the same checks in memory, where "-seed" repeats a failure.
package main
