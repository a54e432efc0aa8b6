package api

import (
	"fmt"
	"net/http"
	"slices"
)

// OfAttempt returns a copy of the task that has the outcome and the output of the attempt with a number, counted from 1.
// Client.Download reads that output, also while the task runs a later attempt. For the running attempt, and for the one that
// has given the task its result, OfAttempt returns t.
//
// The error has CodeNotFound if the task has no such attempt, and CodeOutputLost if the cluster has no record of its output.
func (t *Task) OfAttempt(number int) (*Task, error) {
	i := slices.IndexFunc(t.Attempts, func(a Attempt) bool { return a.Number == number })
	if i < 0 {
		return nil, &Problem{Status: http.StatusNotFound, Code: CodeNotFound, Title: "No such attempt", Task: t.ID,
			Detail: fmt.Sprintf("the task lists no attempt %d; it has had %d so far", number, t.LastAttempt())}
	}
	a := t.Attempts[i]
	switch {
	case a.Stdout == nil && number == t.LastAttempt() && t.State != StatePending:
		return t, nil
	case a.Stdout == nil:
		return nil, &Problem{Status: http.StatusGone, Code: CodeOutputLost, Title: "The output is gone", Task: t.ID,
			Detail: fmt.Sprintf("there is no output of attempt %d, because %s", number, a.WhyNoOutput())}
	}
	return &Task{
		ID: t.ID, Owner: t.Owner, Batch: t.Batch, Spec: t.Spec, SubmittedAt: t.SubmittedAt, Attempts: t.Attempts[:i+1],
		State: StateFinished, FinishedAt: a.Ended, Node: a.Node, NodeName: a.NodeName, Zone: a.Zone,
		Outcome: a.Outcome, ExitCode: a.ExitCode, Reason: a.Reason, Stdout: a.Stdout, Stderr: a.Stderr,
	}, nil
}

// WhyNoOutput says why an attempt after which the task was queued again has neither Stdout nor Stderr.
func (a *Attempt) WhyNoOutput() string {
	switch {
	case a.PassedOn:
		return "its program never started"
	case a.Saved:
		return "it ended with a pause or a move of the sandbox"
	case a.Outcome == OutcomeNodeLost:
		return "it was lost with its node"
	}
	return "the cluster has not recorded any"
}
