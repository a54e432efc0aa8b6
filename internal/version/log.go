//go:build !ecs_next_log_version

package version

// Log is the newest log version that this build supports. A log version defines how log entries are
// applied, and what snapshots and messages between nodes may contain. A cluster uses the log version to
// which it was last switched, which is never newer than its oldest control node supports. Stored formats
// and the HTTP API call this number "rules".
//
//	1  infrastructure retries pause from the second one on
//	2  a key's quota for tasks that back off includes program failures only (release 1.0.0)
//	3  a stopped task keeps the reason that was given; join tokens for several nodes
//	4  an agent that leaves in order costs its tasks no retries; keys with the role backup
//	5  tasks have more options, results keep the end of the output and the usage, and process
//	   ids are reserved
//	6  constraints, reserved nodes and gVisor; an agent that restarts can change its labels (release 1.1.0)
//	7  tasks have a pull policy and a tar of files; the log decides on the ceilings of a new task;
//	   batches; webhooks; links to the dashboard; tasks with exec or idle; deadlines can be moved;
//	   results and files in an object store, with max_outputs and a ceiling on results (release 1.2.0)
//	8  settings of the cluster; usage by owner and day; a ceiling on stored bytes; revoking a key can
//	   stop its work; fair shares of the queue; copies of a cluster; notes on the object store; an agent
//	   that restarts can change its capacity; tasks that reserve less than their limits; results of
//	   batches in the object store; batches with a rate, a rule for halting, or files for each item;
//	   create_outputs; stored images, and logins for registries; paused sandboxes; builds of templates;
//	   lists of hosts, for tasks and as a ceiling (release 1.3.0)
//	9  a task whose program has not started is passed on to another node; nodes are set aside; a ceiling
//	   on what a task writes; each owner has its own prewarm requests; records of backups;
//	   sandboxes outlive a restore; idle timeouts, and deadlines that move while a sandbox is in use;
//	   saves of running sandboxes, and rollbacks; the links to a task's ports can be revoked;
//	   stored secrets, rules that add headers, and secrets of single items; batches with a name, with
//	   the columns of their table or without items; schedules (release 1.4.0)
//	10 tasks wait for an outage of their image's source; a node that is undrained is no longer set aside;
//	   snapshots carry the history of the last day;
//	   backups have checksums, and release deleted results if the store is full;
//	   revocations, rotations and changed secrets are noted until a backup has them;
//	   an outage does not use up the time of a saved sandbox;
//	   the holes of sparse files do not count towards an image's size;
//	   batches have the pattern of their items; cron expressions whose step leaves one value;
//	   a caller withdraws only its own resume; pauses of sandboxes whose machine does not respond;
//	   reasons name failed saves; a resume that every node interrupts fails;
//	   keys can be rotated, can expire, and have a last day of use; the role read; schedules can be adopted;
//	   batches can be paused, and their pace can be changed;
//	   runs for earlier times; schedules keep their newest run, and recover from a clock that was ahead;
//	   a task keeps the output of its earlier attempts; a ceiling on isolation;
//	   pools of machines, and constraints on node.pool and node.arch;
//	   identity tokens for tasks, their signing keys, and a ceiling on their audiences;
//	   access rules for logins, and blocks of people;
//	   data sets and GPUs of tasks and nodes, a ceiling on GPUs, and their usage (release 1.5.0)
//	11 tasks can allow kills for memory; a batch has one digest of its image, and one retry at a time;
//	   an item whose turn is not near gives its node back, and the leader releases held items at their batch's rate;
//	   an update of a batch recalls the items that are being prepared, and lost items wait for their turns;
//	   results that were read are noted, and a new batch displaces no other;
//	   the work of a key whose record is dropped stays revoked; only the newest backup holds pauses by default;
//	   a stopped batch can end its waiting items; a prewarm request names its key; E2B's tokens end with a login;
//	   the runs of a schedule have its time zone; other batches of its name are not among its runs;
//	   another key's schedule is replaced only on request; a client's clean-up keeps a paused sandbox;
//	   sandboxes are paused at their deadline by default, and those files do not count towards stored bytes;
//	   a move or an automatic pause that ends processes is a rollback; an expired task names a withdrawn data set
//
// Those up to 10 are released, and so cannot change. A new stored field, a new command or another effect
// of an entry needs a number that is not released. The one in log_next.go is always one higher.
const Log = 11
