// Command load compares ECS with common alternatives in one run and one table. `make bench` calls it on an idle
// machine, and -only selects parts. docs/internals/benchmarks.md says how to run it and how to read the results.
// This comment has the set-up of the parts, and the figures that docs/reference/performance.md omits.
//
// When tasks run one at a time, each round includes every alternative, so that all have the same conditions. The
// "raw engine", or raw sequence, calls Docker Engine's API as a careful program would: create, attach, start, wait,
// remove. ECS does the same and more with one HTTP call.
//
// # Settings of the published figures
//
// docs/bench.json has the processor and the full results of each part except `store`, `itemfiles`, `broken`,
// `unread`, `overload`, `needs` and `unauthenticated`.
//
// The published figures were measured with TLS, HTTP/2 and an object store for `direct`, `mixed`, `rates`,
// `sandbox`, `pause`, `density`, `broken`, `controlplane` and the recovery from a killed leader. The other figures
// are for plain HTTP/1.1, without a store unless the part needs one. If you run the benchmark yourself, every part
// except `unauthenticated` uses TLS, HTTP/2 and a store.
//
// All parts ran with `-quick` (fewer rounds), except `sandbox`, `density`, `saves`, `manysaves`, `resting`,
// `store`, `itemfiles`, `images`, `largeimage`, `unread`, `overload`, `hashing` and `backup`.
//
// # Single tasks
//
//   - `direct` times one task with default settings. In each of 15 rounds, ECS takes turns with bubblewrap and the
//     raw engine. The raw engine creates, attaches to, starts and waits for a container. The time for a new
//     container comes from a second agent without warm containers.
//   - `rates` measures containers per second with 8 tasks in flight, including the removal of containers and
//     network links.
//   - `mixed` checks that a repeated task still gets a warm container after a batch with another memory limit. It
//     also times `ecsctl run`.
//   - `hosts` times 60 tasks, alternating between the network mode `egress` and an egress allowlist. Its downloads
//     of 1 GiB stay on the machine, so they do not show the effect of network latency.
//   - `headers` times requests on an open connection, alternating between a host with an added header and one
//     without, on the same server. That server is on the machine and answers at once, which is the worst case for the
//     ratio. The part also times two tasks while a third one makes handshakes, with a CPU limit of one core.
//   - `identity` keeps the control nodes at full load, alternating between tasks with the identity google and tasks
//     without. It reports the median of the rounds' ratios.
//   - `datasets` alternates between busybox's dd on the host and in a task, which read the same 1 GB from the page
//     cache. It also alternates between warm tasks with and without a data set, and between cold ones. It reports the
//     medians of the rounds' ratios.
//   - `schedules` times three runs of a schedule on an idle machine, three beside a large batch of another team, and
//     three in minutes in which 10,000 schedules of that team are due too. All tasks run `true` in real containers.
//   - `burst` submits 100 tasks that run `true`.
//   - The part `single` compares ECS's runtime `docker` with the raw engine and `docker run`. The part has 15
//     rounds, and waits 500 ms before each task.
//   - `swarm` times 10 Docker Swarm jobs.
//   - With the runtime `docker`, `throughput` measures containers per second, and `warmcost` measures the memory
//     and CPU use of warm containers.
//
// To reach the target of 12 times the raw engine's rate, a task without network would have to use 20 to 40 % less
// CPU time. Optimizing the agent cannot save that much: in a profile from `perf record -a -g`, the agent uses 18 %
// of the CPU time, `ecs-init` 21 % and crun 30 %.
//
// With the runtime `docker`, ECS beats the raw engine for two reasons. `ecs-init` reports a program's exit about 50
// ms sooner than Docker Engine does. ECS also skips Docker Engine's network setup for a task without network.
//
// # Sandboxes
//
//   - `sandbox`, with `-rounds 8`, calls ECS through the Go client. The removal of containers is not timed.
//   - `ports` fetches 100 bytes from a web server, and calls the code interpreter. The server and the interpreter
//     are already running in the sandbox.
//   - `pause` times 15 rounds of pauses and 3 rounds of forks. The first pause, which also stores the image, is
//     timed once. ECS writes to an object store in a directory, while `docker commit` keeps its image locally. ECS
//     takes turns with the sequence `docker commit`, `docker run -d` and `docker exec`.
//   - `density` takes 10 minutes. It creates sandboxes with a network and small reservations through E2B's API, 8
//     at a time, runs a command in each, and leaves them idle for a minute.
//
// Three parts measure the saves of running sandboxes, and need root. With `-quick`, they use busybox and 20 MB.
//
//   - In `saves`, a sandbox of the large image has written 30,000 random files with 1 GB. Each of 15 rounds times
//     `docker exec`, writes 4 KiB, and runs one command after another until a periodic save is recorded. The delay is
//     the time of the slowest command minus the median. The commands write nothing. A sandbox that writes during
//     its save stays frozen while all its files are listed.
//   - `manysaves` rewrites 100 of those files and commits, 500 times. It fails if the last image has other files
//     than the sandbox.
//   - `resting` watches 1,000 idle sandboxes for a minute without saves, and 1,000 others with a save every minute.
//     Half of them have written a file, which was saved before. The CPU time includes the control nodes.
//
// The CPU figures of `density` omit kernel threads and control nodes. The whole machine used 45 % of a core with
// 1,000 sandboxes, and 9 % with 200 Docker containers. Most of the omitted time goes to `kdamond`, a kernel thread
// that monitors the test machine's memory.
//
// # Images and files
//
// `largeimage` needs root and 15 GB of disk space. Its registry is on loopback, its object store is a directory,
// and all inputs are in the page cache. In its table in docs/reference/performance.md, the first row, the last row
// and `docker commit` are measured 5 times, and everything else once. `docker pull` ran without `pigz`. The time of
// `tar x` excludes `sync`, which would double that time.
//
// On the engine with the containerd image store, images are built with BuildKit. Three more parts have the same set-up:
//
//   - `desktop` repeats the edit of `largeimage` with an engine that has the containerd image store and another network
//     namespace than ecsctl, like that of Docker Desktop. It reports the median of 5 edits after the first build.
//   - `largepull` times the first task of the large image once, on an agent with the runtime `docker`, beside `docker
//     pull` and `docker run` on another empty engine.
//   - `smallimage` does the same for both runtimes with six images, and reports the first and the median of the others.
//     Each image has its own repository and ten layers of its own: busybox, and nine of 100 KiB. The registry requires
//     a token, and waits 50 ms before each response, also for a token. Opening a connection has no delay and no TLS.
//
// The first pause of the large image is timed twice. A sandbox with periodic saves runs for 20 s before its pause, and
// its image is stored meanwhile. For a sandbox without them, the pause itself stores the image. That takes twice the
// CPU time of `zstd -1`: 3.7 s to compress, 0.9 s for two SHA-256 digests, and 2 s to read, send and write.
//
// `images` needs root, 30 GiB of disk space and half an hour. It pushes new layers in each of 3 rounds. With the
// containerd image store, `docker push` only copies layers that the build has already compressed. `ecsctl images
// push` is slower because it compresses them again with zstd, and a control node then unpacks and hashes each layer.
//
// `store` takes 20 minutes for 3 rounds against gofakes3, a fake S3 server. The part needs disk space of four times
// the largest result, and as much memory. The test machine hashes only 200 MB/s, which limits the speed of ECS.
// `store` also times 60 short tasks, which take 10.8 ms with an object store and 10.9 ms without.
//
// `itemfiles` needs 7 GiB of disk space. A batch of 200 items with a file of 3 MiB each takes 9.9 s. Submitted as
// separate tasks, the same work takes 9.8 s with 8 in flight, and 10.4 s with 32.
//
// Peak resident memory hardly depends on the size of a transfer. The figures are in MiB, and those in parentheses
// are for a transfer one tenth as large:
//
//	transfer                control node   agent     ecsctl
//	1 GiB from a port       53 (47)        41 (40)
//	a result of 5 GiB       50 (52)        69 (73)
//	an image of 4 GiB       103 (114)      36 (41)   31 (35)
//	files for 2,000 items   113 (102)      55 (52)   41 (38)
//
// # Control nodes
//
// The following parts run three real control nodes with their logs on disk. All agents share one process, and have
// neither containers nor gossip. In `batches` and `overload`, the control nodes share one core, and the agents and
// callers have the other.
//
//   - `controlplane` measures tasks per second and their latency with 200 agents.
//   - `scale` takes 8 minutes for five runs with 512 tasks in flight. The last run stops all control nodes for 20
//     s, after which the 2,000 agents need 19 s to register again. On a slow machine, choose fewer agents with
//     `-scale-agents`.
//   - `batches`, with `-batch-items 100000,1000000`, runs until the client has read the last result. The larger
//     batch is slower because the control nodes must also write snapshots, and keep the records of all
//     items without an object store.
//   - `unread`, with `-batch-items 1000000`, runs a batch with an object store, and reads the results only after
//     the batch ends. Averaged over two runs, 3,440 items finish per second, the leader's memory peaks at 385 MiB,
//     and the client reads 31,000 results per second.
//   - `overload` submits tasks for 16 s, with up to 4,096 open requests. With the agents as the bottleneck, 3,564
//     tasks were accepted and 11,099 refused. With the control nodes as the bottleneck, 25,247 were accepted and
//     11,645 refused. In that run, another 78,795 were never sent because too many requests were open.
//   - `hashing` measures the throughput while the control nodes compare hashes of their state (see "Damaged data"
//     in docs/internals/design.md). With 100,000 task records, the comparison does not lower the throughput.
//   - `backup` writes backups of 50 MiB under load. The throughput falls by 3 % during a backup. Deleting stored
//     results after a backup is not measured.
//
// `unauthenticated` measures how clients without credentials affect the response time of a caller with a valid API
// key. Compared with a quiet cluster, the p99 is:
//
//   - 0.8 times as long with 1,000 wrong API keys per second from one address, and 2.1 times from 250 addresses
//   - 1.2 times as long with 2,000 incomplete requests
//   - unchanged with 2,000 request bodies that arrive at one byte per second
//
// This command measures the memory of a million task records:
//
//	go test ./control/state -run - -bench Million -benchtime 1x -timeout 1h
//
// # Failures and leaks
//
// These commands measure the recovery from a killed and from an unreachable leader:
//
//	go test -tags engine -v -run LostLeader ./test/integration -failovers 50
//	make chaos CHAOS='-drill leaders -rounds 100'
//
// The part `broken` runs 480 items of `sleep 1` on two healthy agents and a faulty one. For the baseline of 31.2 s,
// the faulty agent is drained. The batch takes 32.8 s if the faulty agent cannot reach the registry, 31.8 s if the
// registry hangs, and 31.0 s if the agent lacks the image.
//
// `make soak SOAK='-parallel 6'` runs 20,000 tasks in an hour. All tasks succeed, no container is reused or left
// behind, and the daemons' memory and open files do not grow. To run that many tasks in an hour, Docker Engine must
// use crun and keep its data directory in memory.
//
// # Simulations outside this command
//
// `make sim` measures placements per second, without Raft or a network, with 100,000 queued tasks:
//
//	API keys with waiting tasks   100 nodes   1,000 nodes   10,000 nodes
//	1                             44,900      41,600        37,700
//	1,000                         34,900      27,700        28,000
//
// With 1,000 API keys and no free capacity, submitting a task takes 81 µs, explaining why it waits 21 µs, and
// cancelling it 60 µs. With only 100 queued tasks, the times are 51, 20 and 43 µs.
//
// It also places 100,000 queued tasks on the same 1,000 machines as one pool and as 20, of which four are only for
// tasks that need them and one is arm64. The two clusters take turns for each 500 tasks. These are the ratios of the
// median times, 20 pools to one, in four runs on two busy cores of an AMD EPYC:
//
//	tasks                      admission   choice of a node   both, with the state change
//	without constraints        1.13-1.23   0.94-1.02          1.00-1.07
//	a tenth with constraints   0.76-0.78   0.83-0.97          0.88-0.99
//
// Admission is the check that a pool or a node could run the task. It takes less than 1 µs.
//
// `make test-batch` saturates a simulated cluster with a batch of 100,000 items. One-second tasks from another API
// key take 1.05 s during the batch, and 1.03 s without it.
//
// `make bench-gossip` needs 20 minutes and 8 GB of memory, or 2 minutes with `GOSSIP='-members 200'`. Network and
// time are simulated, so the figures include no CPU time, network delay or packet headers. The benchmark fails if
// ECS drops a reachable node, or if gossip traffic grows with the task rate.
//
// `make bench-dashboard` opens the dashboard's overview in Chromium 50 times. The page loads in 77 ms with 3 nodes
// and 100 finished tasks, and in 86 ms with 1,000 nodes and 100,000 tasks. The nodes are simulated, so the times
// exclude reading the member list from gossip.
package main
