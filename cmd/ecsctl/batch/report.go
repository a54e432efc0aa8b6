package batch

import (
	"cmp"
	"context"
	"slices"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// report collects what went wrong in a batch, and tells the user about it and about the remedies.
type report struct {
	client *api.Client
	how    *printing
	screen *screen

	refused, refusedToFailed refusals

	failed     groups
	incomplete groups // items that succeeded, but whose output or files are not all here
	gone       int    // how many of those the cluster has forgotten
	unwritten  int    // how many of those lack only paths at which their program left nothing
	unfit      int    // how many of those lack only what does not fit into CSV
	cancelled  int
	withheld   int    // cancelled items whose stdout was left out
	repeats    bool   // something was printed on stdout for an item that a retry would print again
	lastRetry  string // the newest retry in which an item has not succeeded

	announced bool     // the first failure was shown
	shownThen int64    // what screen.shown was at that time
	hinted    []string // the hints that were shown with it
	warned    string   // the last warning of an item that was shown
}

func (r *report) add(it *item) {
	if it.Warning != "" && it.Warning != r.warned {
		r.warned = it.Warning
		r.screen.say("warning: %s", cli.Printable(it.Warning))
	}
	r.refused.add(it.RefusedHosts)
	if !it.Succeeded() {
		r.refusedToFailed.add(it.RefusedHosts)
		r.lastRetry = max(r.lastRetry, it.RetriedIn) // ids begin with the time
		r.repeats = r.repeats || len(it.stdout) > 0
	}
	switch {
	case it.Outcome == api.OutcomeCancelled:
		if r.cancelled++; it.withheld {
			r.withheld++
		}
	case !it.Succeeded():
		r.failed.add(it)
	case len(it.missing) > 0:
		if r.incomplete.add(it); it.Forgotten {
			r.gone++
		} else if it.unfit {
			r.unfit++
		} else if it.Outputs != nil && len(it.missing) == len(it.Outputs.Missing) {
			r.unwritten++
		}
	}
}

// announce shows an item if it is the first to fail, so that nobody waits long for a batch that can't succeed.
func (r *report) announce(ctx context.Context, b *api.Batch, it *item) {
	if r.announced || it.Succeeded() || it.Outcome == api.OutcomeCancelled || b.Finished() || b.Counts.Items == 1 {
		return
	}
	var g group
	g.add(it)
	r.screen.say("the first failure:\n%s", g.text)
	r.announced, r.shownThen, r.hinted = true, r.screen.shown.Load(), adviceFor(ctx, r.client, b, []*group{&g}).hints
	for _, text := range r.hinted {
		r.screen.say("%s", text)
	}
	sayRefused(r.screen, it.RefusedHosts)
}

// conclude prints the report for a batch that has finished. It returns an error unless all went well.
func (r *report) conclude(ctx context.Context, b *api.Batch) error {
	if r.failed.count+r.cancelled+r.incomplete.count == 0 {
		r.refused.summarize(r.screen)
		return nil
	}
	asking, stop := context.WithTimeout(ctx, adviceWithin)
	defer stop()
	latest, err := r.client.Batch(asking, cmp.Or(r.lastRetry, b.ID), 0)
	if err != nil {
		latest = b // the report is useful even so
	}
	a := adviceFor(ctx, r.client, latest, r.failed.listed())
	if len(r.failed.all) == 1 && r.failed.count > 1 && b.Counts.Items == r.failed.count+r.cancelled && len(a.hints)+len(a.flags)+r.refused.items == 0 &&
		r.failed.all[0].task.Outcome == api.OutcomeExited {
		a.hint("no item has succeeded, so check the command first; `ecsctl batch retry` takes a corrected --file or --image")
	}
	r.sayMissing()
	r.sayFailures(b, a.hints)
	r.refused.summarize(r.screen)
	if r.cancelled > 0 && latest.Halted {
		r.screen.say("the batch has halted because of its failures (--halt), which has cancelled %d of %s", r.cancelled, items(b.Counts.Items))
	} else if r.cancelled > 0 {
		r.screen.say("the cancellation has ended %d of %s", r.cancelled, items(b.Counts.Items))
	}
	if r.withheld > 0 {
		r.screen.say("the unfinished stdout of %s was left out; `%s` prints it", items(r.withheld), r.how.failedCommand(b.ID))
	}
	r.sayRemedies(b, latest, a)
	return cli.Exit(cli.ExitFailed, nil)
}

// sayMissing lists the successful items whose output or files are incomplete.
func (r *report) sayMissing() {
	if r.incomplete.count > 0 {
		r.screen.say("output or files are missing for %s that succeeded:%s", items(r.incomplete.count), r.incomplete.list())
	}
}

func (r *report) sayFailures(b *api.Batch, hints []string) {
	if r.failed.count == 0 {
		return
	}
	// The first failure is repeated only if the items' output may have moved it out of sight.
	inSight := r.announced && r.screen.shown.Load() == r.shownThen
	if inSight && len(r.failed.all) == 1 {
		r.screen.say("%d of %s failed in this way: %s", r.failed.count, items(b.Counts.Items), r.failed.all[0].names(0))
	} else {
		r.screen.say("%d of %s failed:%s", r.failed.count, items(b.Counts.Items), r.failed.list())
	}
	if !r.failed.namesAll() && !(r.how.failed && r.how.json) {
		r.screen.say("to list them all: %s", r.how.failedCommand(b.ID, "--json"))
	}
	for _, text := range hints {
		if !inSight || !slices.Contains(r.hinted, text) {
			r.screen.say("%s", text)
		}
	}
}

// sayRemedies names the commands that get what is lacking. latest is the present state of b, or of its last retry.
func (r *report) sayRemedies(b, latest *api.Batch, a advice) {
	if r.unwritten > 0 {
		r.screen.say("a retry does not repeat an item that exited with 0 and left nothing: correct the program or the PATH of --output in a new `ecsctl batch run`")
	}
	if r.incomplete.count > r.gone+r.unwritten+r.unfit {
		r.screen.say("to ask for the missing output and files again: %s", r.how.resultsCommand(b.ID, 0))
	}
	switch {
	case r.gone > 0 && b.ResultsGone+latest.ResultsGone > 0: // the cluster of an earlier release neither counts nor repeats them
		r.screen.say("to retry the items whose results are gone, and any that did not succeed: %s", r.how.retryCommand(b.ID, a.flags...))
	case lacksItemFiles(latest): // the cluster refuses its retry
		return
	case a.retryHelps || r.failed.count == 0 && r.cancelled > 0 || r.failed.count > 0 && latest.Counts.Succeeded > 0:
		// This command has printed the results that are gone.
		if !r.how.failed && latest.ResultsGone > 0 {
			a.flags = append(a.flags, "--failed-only")
		}
		r.screen.say("to retry the items that did not succeed: %s", r.how.retryCommand(latest.ID, a.flags...))
		if r.how.csv {
			r.screen.say("to print the table again after the retry: %s", r.how.resultsCommand(b.ID, 0))
		} else if r.repeats && !r.how.failed && !r.how.retries && !slices.Contains(a.flags, "--failed-only") {
			r.screen.say("their output was printed too; to get each item's output only once after the retry: %s", r.how.command("results", b.ID, append(r.how.words(), "--retries")...))
		}
	}
	r.sayWiderRetry(latest, a.flags)
}
