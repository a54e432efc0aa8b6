// Package batch stores batches and runs them. Any control node packs the items of a request into
// pieces and commits them. The leader turns the items into ordinary tasks, a few at a time. Package
// inputs sends each attempt the batch's files. Results move to the object store when the state has too many.
//
// # From items to tasks
//
// The receiving node parses the whole batch first. It packs up to 1,024 items into each compressed and encrypted piece.
// The log entry that makes items tasks also counts them as started, so a new leader neither skips nor repeats an item.
// That entry has only each item's own arguments, variables and input, because the state has the rest of the task. An
// item's input and secret variables are encrypted for its task. The secrets that all items share stay in the batch, and the
// leader adds them to each assignment.
//
// The turns of a batch with a rate are not replicated, so a new leader first waits for one interval. Items become tasks
// at most a second before their turns, so that they do not occupy nodes. A batch halts in the log entry that records
// the decisive failure. While a batch is paused or above a lowered limit or rate, the state holds its waiting tasks
// outside the queue.
//
// An item that is ready on its node, but whose turn is not near, gives the node back and is held too. The leader stops
// its attempt, and only the agent's report that the program has not started returns it, so it cannot run twice. The
// held items of a batch with a rate enter the queue again as new ones do, at most a second before their turns.
//
// A pause, a lower rate or a lower limit also recalls the items that nodes are still preparing, with or without a rate.
// The state notes the recall, so a new leader sends it too. An agent ignores it if the program may already have started.
//
// # Results
//
// The entry that finishes an item's task appends 8 bytes to the batch: the index, the outcome and the exit code. A
// result's position is its place in that list, which outlives the records of the tasks.
//
// Records stay in the state while it has space, so a small batch never needs the object store for them. After that, the
// mover writes records with consecutive positions as a bundle, which is a stream with an index at its end. One log
// entry deletes these records and notes the bundle, so a record is always in exactly one of the two places. Records
// reads from both.
package batch
