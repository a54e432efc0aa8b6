package batch

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/tasks"
	"ecs/internal/text/shellwords"
	"ecs/proto/api"
)

func listCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "ls [NAME]", Short: "List your batches, or the runs of one name, newest first",
		Args:    func(c *cobra.Command, args []string) error { return cli.NoArgs(c, args[min(1, len(args)):]) },
		Example: "  ecsctl batch ls\n  ecsctl batch ls prices\n  ecsctl batch ls --all --json"}
	asJSON := cli.JSONFlag(c)
	limit := c.Flags().IntP("limit", "n", 20, "list at most `N` batches; --quiet lists all unless this is set")
	all := c.Flags().BoolP("all", "a", false, "list all batches")
	quiet := c.Flags().BoolP("quiet", "q", false, "print only the ids")
	owner := c.Flags().String("owner", "", "only batches of another `KEY`, or of all keys with '*'; requires the role operate")
	c.PreRunE = func(*cobra.Command, []string) error {
		switch {
		case *limit < 1:
			return cli.Usagef("--limit must be at least 1")
		case *asJSON && *quiet:
			return cli.Usagef("--json can't be used with --quiet")
		case *all || *quiet && !c.Flags().Changed("limit"):
			*limit = math.MaxInt
		}
		return nil
	}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		o := api.BatchListOptions{Owner: *owner}
		if len(args) > 0 {
			o.Name = args[0]
			if err := api.CheckName(o.Name); err != nil {
				return cli.Exit(cli.ExitUsage, err)
			}
		}
		found, more, err := list(ctx, client, o, *limit, nil)
		switch {
		case err != nil:
			return err
		case *quiet:
			for _, b := range found {
				e.Progress(b.ID)
			}
			return nil
		case *asJSON:
			err = cli.PrintJSON(e.Stdout, api.BatchList{Batches: found})
		default:
			err = batchTable(found, *owner != "", time.Now()).Print(e.Stdout)
		}
		if more {
			e.Say("there are more batches: use --limit or --all")
		}
		return err
	})
}

func batchTable(batches []api.Batch, withOwner bool, now time.Time) *cli.Table {
	t := cli.NewTable("ID", "STATE", "ITEMS", "RUNNING", "SUCCEEDED", "FAILED", "AGE", "IMAGE", "COMMAND")
	if withOwner {
		t.Header = slices.Insert(t.Header, 1, "OWNER")
	}
	// The name comes last, because scripts count the columns.
	withName := slices.ContainsFunc(batches, func(b api.Batch) bool { return b.Name != "" })
	if withName {
		t.Header = append(t.Header, "NAME")
	}
	for _, b := range batches {
		n := b.Counts
		row := []string{b.ID, stateText(&b), strconv.Itoa(n.Items), strconv.Itoa(n.Running), strconv.Itoa(n.Succeeded), strconv.Itoa(n.Failed),
			cli.Age(b.SubmittedAt, now), b.Spec.Image, cli.Shorten(strings.Join(b.Spec.Command, " "), 40)}
		if withOwner {
			row = slices.Insert(row, 1, b.Owner)
		}
		if withName {
			row = append(row, cmp.Or(b.Name, "-"))
		}
		t.Add(row...)
	}
	return t
}

func stateText(b *api.Batch) string {
	switch {
	case b.Paused:
		return "paused"
	case b.Halted && b.Finished():
		return "halted"
	case b.Halted && !b.Cancelled:
		return "halting"
	case !b.Cancelled:
		return b.State
	case b.Finished():
		return "cancelled"
	}
	return "cancelling"
}

func showCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "show NAME|ID", Short: "Show how far a batch is, and what its items have in common", Example: "  ecsctl batch show 01j8zk5m7q\n  ecsctl batch show --last --json"}
	find := takesBatch(e, c)
	var all []*api.Batch
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, args []string) (*api.Batch, error) {
		found, err := find(ctx, client, args)
		if err != nil {
			return nil, err
		}
		if all = found.batches; !found.byName {
			all, err = withRetries(ctx, client, found.first())
		}
		return found.first(), err
	}, func(b *api.Batch) error { return showBatch(e.Stdout, b, time.Now(), all[1:]...) })
}

func countsText(n api.BatchCounts) string {
	return fmt.Sprintf("%d waiting, %d running, %d succeeded, %d failed, %d cancelled", n.Waiting, n.Running, n.Succeeded, n.Failed, n.Cancelled)
}

func showBatch(w io.Writer, b *api.Batch, now time.Time, retries ...*api.Batch) error {
	s, n := cli.NewSheet(w), b.Counts
	s.Line("Batch", b.ID)
	s.Line("Name", b.Name)
	if b.Scheduled {
		s.Line("Started by", "its schedule")
	}
	if !b.CatchUpAt.IsZero() {
		s.Line("Runs for", b.CatchUpAt.Format(time.RFC3339))
	}
	s.Line("Outdated because", b.OutdatedBecause)
	s.Line("State", stateText(b))
	s.Line("Items", fmt.Sprintf("%d: %s", n.Items, countsText(n)))
	for _, retry := range retries {
		s.Line("Retried in", retry.ID+": "+countsText(retry.Counts))
	}
	s.Line("Waiting because", cmp.Or(b.WaitingBecause, b.LimitedBecause))
	if n.Failed > 0 {
		s.Line("Failed items", "see: ecsctl batch results --failed "+b.ID)
	}
	if b.ResultsGone > 0 {
		s.Line("Results gone", fmt.Sprintf("%d; to run these items again: ecsctl batch retry %s", b.ResultsGone, b.ID))
	}
	s.Line("Retry of", b.RetryOf)
	s.Line("Parallel", "at most "+items(b.Parallel))
	if b.Rate > 0 {
		s.Line("Rate", fmt.Sprintf("at most %.7g per second", b.Rate))
	}
	if b.Halt != nil {
		s.Line("Halts", b.Halt.String())
	}
	s.Line("Webhook", webhookText(b.Webhook, now))
	s.Line("Image", b.Spec.Image)
	s.Line("Image digest", b.ImageDigest)
	for _, retry := range retries {
		if retry.ImageDigest != "" && retry.ImageDigest != b.ImageDigest {
			s.Line("Image digest", retry.ImageDigest+" in the retry "+retry.ID)
		}
	}
	s.Line("Command", shellwords.Join(slices.Concat(b.Spec.Command, b.ItemPattern.Args)))
	if b.Spec.FilesTarBytes > 0 {
		s.Line("Files", cli.BytesText(b.Spec.FilesTarBytes)+" as a tar")
	}
	if b.ItemFiles {
		s.Line("Files of items", fmt.Sprintf("stored for %d of %s", b.ItemFilesStored, items(n.Items)))
	}
	s.Line("Outputs", strings.Join(b.Spec.Outputs, ", "))
	s.Line("Submitted", cli.When(b.SubmittedAt, now))
	s.Line("Finished", cli.When(b.FinishedAt, now))
	s.Line("Idempotency key", b.IdempotencyKey)
	s.Line("Correlation id", b.CID)
	tasks.ShowSpec(s, b.Spec)
	return s.Flush()
}

func webhookText(w *api.BatchWebhook, now time.Time) string {
	switch {
	case w == nil:
		return ""
	case w.State == api.WebhookNotDue:
		return "will be called when the batch has finished"
	case w.State == api.WebhookDone:
		return "no call is left: it was accepted, removed, or given up after a day"
	case w.Tries == 0:
		return "is being called"
	}
	return fmt.Sprintf("call %d failed: %s; the next follows in %s", w.Tries, w.LastError, max(time.Second, w.NextTryAt.Sub(now).Round(time.Second)))
}

func cancelCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "cancel NAME|ID",
		Short: "Cancel the items of a batch that have not ended, and wait for its end",
		Long: `Cancel the items of a batch that have not ended, and wait until the batch has finished.
Running programs get their stop signal, and are killed after their --stop-timeout. The
results so far remain, and ecsctl batch retry runs the cancelled items later.
A NAME stands for its newest run with all retries. It is refused while another batch of
that name is unfinished.`,
		Example: "  ecsctl batch cancel 01j8zk5m7q\n  ecsctl batch cancel --last",
	}
	find := changesBatch(e, c)
	detach := c.Flags().BoolP("detach", "d", false, "do not wait until the running programs have ended")
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, args []string) (*api.Batch, error) {
		found, err := find(ctx, client, args)
		if err != nil {
			return nil, err
		}
		unfinished := slices.DeleteFunc(slices.Clone(found.batches), (*api.Batch).Finished)
		if len(unfinished) == 0 {
			return found.last(), nil
		}
		return cancelAll(ctx, client, unfinished, *detach)
	}, func(b *api.Batch) error {
		what := "was cancelled"
		if !b.Cancelled {
			what = "had finished already"
		} else if !b.Finished() {
			what = "is being cancelled"
		}
		return e.Done(fmt.Sprintf("batch %s %s: of %s, %d succeeded and %d failed", b.ID, what, items(b.Counts.Items), b.Counts.Succeeded, b.Counts.Failed))
	})
}

// cancelAll cancels batches, waits for their ends unless detach is set, and returns the new state of the last one.
func cancelAll(ctx context.Context, client *api.Client, batches []*api.Batch, detach bool) (b *api.Batch, err error) {
	for i, old := range batches {
		if batches[i], err = client.CancelBatch(ctx, old.ID); err != nil {
			return nil, fmt.Errorf("cancel batch %s: %w", old.ID, err)
		}
	}
	for _, b = range batches {
		for id := b.ID; !detach && !b.Finished(); {
			if b, err = client.Batch(ctx, id, api.DefaultWait); err != nil {
				return nil, fmt.Errorf("batch %s was cancelled, but its end is not known: %w", id, err)
			}
		}
	}
	return b, nil
}
