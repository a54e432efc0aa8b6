package batch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/pack"
	"ecs/cmd/ecsctl/internal/progress"
	"ecs/proto/api"
)

// uploads are the files that follow the submission of a batch. Each may be nil.
type uploads struct {
	shared *pack.Files
	own    *itemFiles
}

// filesWithin is how long a batch waits for its next files.
const filesWithin = time.Hour

// whileStoreFails repeats an upload that the cluster's object store does not accept, for as long as the batch waits.
// Giving up earlier would cancel the batch. The client pauses between its requests, so this loop need not.
func whileStoreFails(ctx context.Context, say func(string, ...any), upload func() error) error {
	began := time.Now()
	for said := false; ; said = true {
		err := upload()
		storeFails := errors.Is(err, &api.Problem{Code: api.CodeNotReady})
		if !storeFails || ctx.Err() != nil || time.Since(began) > filesWithin {
			return err
		}
		if !said {
			say("the cluster's object store does not accept the files; trying again for up to an hour")
		}
	}
}

// sendFiles sends the files for all items. It is no error if the batch has ended meanwhile,
// because its results say why.
func (s *session) sendFiles(ctx context.Context, id string, files *pack.Files) error {
	s.screen.say("sending %d files with %s to batch %s", files.Len(), cli.BytesText(files.Bytes), id)
	err := whileStoreFails(ctx, s.screen.say, func() error {
		return s.client.SendBatchFiles(ctx, id, progress.Upload(s.transfers(), files.Bytes, files.Write))
	})
	if err == nil || errors.Is(err, &api.Problem{Code: api.CodeStale}) {
		return nil
	}
	return s.notSent(ctx, id, err)
}

// sendItemFiles sends the files of each item to a batch that this command does not follow.
func (s *session) sendItemFiles(ctx context.Context, b *api.Batch, files *itemFiles) error {
	show := s.transfers()
	defer show("")
	err := files.send(ctx, s.client, b, s.screen.say, func(sent int) {
		show(fmt.Sprintf("sending files: %d of %s", sent, items(b.Counts.Items)))
	})
	if err != nil {
		return s.notSent(ctx, b.ID, err)
	}
	s.warnOfUnsentFiles(ctx, b.ID)
	return nil
}

// lacksItemFiles reports whether a batch, which is no retry, has not got the files of all its items.
func lacksItemFiles(b *api.Batch) bool {
	return b.ItemFiles && b.RetryOf == "" && b.ItemFilesStored < b.Counts.Items
}

// warnOfUnsentFiles says if a batch has ended before it had all files, because it can't be retried then.
func (s *session) warnOfUnsentFiles(ctx context.Context, id string) {
	if b, err := s.client.Batch(ctx, id, 0); err == nil && lacksItemFiles(b) && (b.Cancelled || b.Halted || b.Finished()) {
		s.screen.say("the batch has ended with the files of only the first %d of %s, so it can't be retried: give the items that have not succeeded to ecsctl batch run again", b.ItemFilesStored, items(b.Counts.Items))
	}
}

// followAndSend is follow for a batch whose items wait for their files.
func (s *session) followAndSend(ctx context.Context, b *api.Batch, files *itemFiles) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	// The upload has its own context, so that stopping it after the last result does not interrupt
	// the request with which notSent cancels the batch.
	upload, stopUpload := context.WithCancelCause(ctx)
	defer stopUpload(nil)
	sent := make(chan error, 1)
	go func() {
		err := files.send(upload, s.client, b, s.screen.say, func(int) {})
		if err == nil || s.cancelled.Load() || errors.Is(err, errAllPrinted) {
			sent <- nil
			return
		}
		sent <- s.notSent(ctx, b.ID, err)
		if !s.cancelled.Load() { // the remaining results would not come
			stop(nil)
		}
	}()
	err := s.follow(ctx, b)
	if s.printed == b.Counts.Items {
		s.warnOfUnsentFiles(ctx, b.ID)
		stopUpload(errAllPrinted)
	} else {
		stop(errors.New("this command has ended early"))
	}
	if failed := <-sent; failed != nil {
		s.screen.say("%s", cli.Printable(failed.Error()))
		if err == nil {
			return cli.Exit(cli.ExitFailed, nil)
		}
	}
	return err
}

// errAllPrinted ends an upload that no item waits for any more, as after --halt.
var errAllPrinted = errors.New("all items have ended")

// notSent gives up a batch whose files can't be sent, unless a repeated command can continue it.
func (s *session) notSent(ctx context.Context, id string, cause error) error {
	if s.abandons {
		s.cancel(ctx, id)
	}
	switch {
	case s.cancelled.Load():
		return fmt.Errorf("the batch was cancelled, because its files can't be sent: %w", cause)
	case s.abandons:
		return fmt.Errorf("the files of batch %s can't be sent, so the items that lack them end within an hour without running: %w", id, cause)
	}
	return fmt.Errorf("the files of batch %s can't be sent; repeat this command within an hour to continue it: %w", id, cause)
}
