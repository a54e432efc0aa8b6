// Package check finds the violations of a cluster's guarantees in a history.
//
// A history contains what was seen from outside: the answers to clients, when programs
// were alive according to their own heartbeats, the state of each control node at the
// end, and the faults. The rules are numbered: S for safety, L for liveness. The
// package's tests have a history that violates each rule.
//
// It is pure: it starts no goroutines, reads no clock and does not depend on processes.
//
// # Safety
//
//   - S1: Every accepted task exists, and no task exists that no client has submitted.
//   - S2: A task's result is the same on all control nodes, and never changes.
//   - S3: Every task has an outcome at the end, and all its attempts have ended.
//   - S4: A task's result comes from its current attempt.
//   - S5: Two attempts of one task, or of one sandbox, never run at the same time.
//   - S6: An at_most_once task is never started twice.
//   - S7: A task is retried as often as it has asked for, and never after a success.
//   - S8: One idempotency key never gives two tasks.
//   - S9: The responses fit some order of the requests. A failure lists all calls with the idempotency key, in the
//     order in which they started.
//   - S10: Output never has a wrong byte, and never ends early without an error or the mark "truncated". It may be
//     refused or truncated only if its own file was damaged, or if its agent could not write while the attempt ran. It
//     may also be refused if it was not stored and its agent's disk was deleted. A read during a fault may fail.
//   - S11: A task's outcome and exit code match what happened. A task ends as queue_expired only if a leader's clock
//     has jumped past its limit. For all other checks, the jumps are taken out of the recorded times.
//   - S12: After an acknowledged cancellation no attempt starts, and the program ends soon.
//   - S16: All control nodes end with the same state, and the leader's comparisons, every 3 s, never find a difference.
//   - S17: The resources that a process holds do not grow with the work.
//   - S18: No process panics.
//   - S19: A control node reports damage only between a fault that damaged its files and its healing.
//   - S20: Without any agent, the output and the file of every task that exited can be read whole, with the right hash,
//     unless the task says "stored: false". Once a task has reported "stored: true", that value never changes.
//   - S21: Every item of a batch has exactly one result, with the right exit code, output and file. A part may be
//     missing only if the result says so, and a fault of its agent has destroyed the only copy.
//   - S22: After an acknowledged pause, the sandbox resumes with exactly those files, whichever machines are lost. If
//     it loses a running container after any save, it resumes with exactly the files of one moment, which is no
//     earlier than the time that it has last reported in saved_at.
//   - S23: No process of a sandbox runs between the response to a pause and the resume.
//   - S24: A pause that fails leaves the sandbox running. If the response was lost, the sandbox may be paused instead,
//     with all acknowledged writes. A container ends unsaved only after a fault of its agent or, with a lease of 10 s,
//     of a control node.
//   - S25: While one healthy agent can run a task, the task does not end without its program having started. An attempt
//     that was passed on has run no program, and counts for neither S6 nor S7.
//   - S26: Every item of a batch runs its image, even if no agent had the image when the registry or the object store
//     began to throttle or fail.
//   - S27: Whenever doctor calls the backups good, the newest one is in the store unchanged. Whenever "backup test"
//     calls a backup good, it can be restored.
//   - S28: A program has as many GPUs as its task has asked for, and no two programs have one GPU at the same time.
//   - S29: If ecsctl run exits with 0, the file or pipe on its stdout has got exactly the output of the last attempt.
//
// # Liveness
//
//   - L1: Every accepted task finishes in time after the last fault.
//   - L2: The time without an accepted submission is limited.
//   - L3: The attempts of a lost agent are replaced in time.
//   - L4: Gossip knows all nodes at the end.
//   - L5: Nothing is left behind.
//   - L6: Without a fault, the leader does not change, and no request fails.
//   - L7: Within 120 s after damage or a fault of its disk, a control node is ready and votes, and a new comparison
//     finds all three states equal.
//   - L8: Within 90 s after the last task, every result is stored, unless its agent's disk was deleted, full or
//     damaged.
//   - L9: A task says "stored: false" only after a fault of the store or of its agent during its last attempt. One task
//     in a hundred may do so without a fault, because the machine may be busy. At least half of the results are stored
//     when their task ends.
//   - L10: Within 90 s after its deletion, a full store no longer has the results of a batch.
//   - L11: After the last task, each agent can give all of its GPUs to one task.
//
// # Other failures
//
// The failure "floor" means that the run proves nothing, because too little work was done or a fault had no effect.
//
// In a drill, a task must be accepted within 3 s in 99 of 100 rounds (in a shorter drill, in the median round), and
// always within 10 s. If only the leader is cut off, no running attempt may be lost. Such a loss is reported as the
// failure "fence".
package check
