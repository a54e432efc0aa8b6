package batch

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

// A retry keeps the tars of the batch before it, because merging them would mean unpacking up to 4 GiB during a
// request. These limit what a series of retries collects.
const (
	maxTars      = 100
	maxTarsBytes = 3 * api.MaxBatchFiles
)

// Retry is a request to run items of a finished batch again.
type Retry struct {
	Of         *state.Batch
	FailedOnly bool     // as in api.BatchRetry
	Tars       [][]byte // are unpacked after the earlier files, in this order
	Values     NewValues
}

// Retry submits the items of a finished batch that need another run as the new batch b, like Submit. It leaves
// out the items that other retries have fixed since. If it fails because of another retry, the *task.Error names that.
func (s *Service) Retry(ctx context.Context, b state.Batch, r Retry) (*state.Batch, error) {
	switch old := r.Of; {
	case !old.Finished():
		return nil, nothingToRetry("the batch has not finished: wait for it, or cancel it first")
	case !old.Stored():
		return nil, nothingToRetry("the batch was cancelled before all its items had arrived: submit it again")
	case old.Template.Spec.AwaitFiles && old.Template.StoredFiles == nil && old.SharedFilesOf == "":
		return nil, nothingToRetry("the batch ended before its files had arrived: submit it again" + orRetry(old))
	case old.HoldsItemFiles() && old.ItemFilesStored() < old.Items:
		return nil, nothingToRetry(fmt.Sprintf("the batch ended when the files of only the first %d of its %d items had arrived: submit it again",
			old.ItemFilesStored(), old.Items))
	case len(r.Tars) > 0 && s.log.Snapshot().LogVersion() < state.LogVersionWholeBatches:
		return nil, state.ErrLogVersionPending("a retry with other files")
	}
	// A request with the same idempotency key may have made a retry by now, and that must not count as another one.
	sn := s.log.Snapshot()
	repeated, err := sn.RepeatedBatch(b.Template)
	if repeated != nil || err != nil {
		return repeated, err
	}
	later, err := sn.RetriesAfter(r.Of, b.Template.Key)
	if err != nil {
		return nil, err
	}
	d := s.NewDraft(b.Template.Owner)
	defer d.Close()
	err = s.copyItems(ctx, r, later, d)
	if err == nil {
		b.Template.Spec.FilesTarSize, err = s.copyTars(r, d)
	}
	if err != nil {
		return nil, err
	}
	b.RetryOf, b.ItemFilesOf, b.SharedFilesOf, b.Name, b.Columns = r.Of.ID(), r.Of.ItemFilesOf, r.Of.SharedFilesOf, r.Of.Name, r.Of.Columns
	b.Pattern.Args = r.Of.Pattern.Args // the variables may have new values
	b.TimeZone = r.Of.TimeZone
	if sn.LogVersion() < state.LogVersionOneRetry {
		return s.Submit(ctx, b, d)
	}
	return s.submit(ctx, b, d, lastID(later))
}

// lastID returns the ID of the last of some batches, or "".
func lastID(batches []*state.Batch) task.ID {
	if len(batches) == 0 {
		return ""
	}
	return batches[len(batches)-1].ID()
}

func nothingToRetry(why string) error {
	return &task.Error{Code: task.CodeNothingToRetry, Message: why}
}

// orRetry names the other remedy if a batch was a retry itself.
func orRetry(b *state.Batch) string {
	if b.RetryOf == "" {
		return ""
	}
	return ", or retry batch " + string(b.RetryOf)
}

// copyItems fills a draft with the items that run again. later are the retries since r.Of.
func (s *Service) copyItems(ctx context.Context, r Retry, later []*state.Batch, d *Draft) error {
	if err := d.Reserve(retryBytes); err != nil {
		return err
	}
	again, err := s.again(ctx, r.Of, later, r.FailedOnly)
	if err != nil {
		return err
	}
	if len(again) == 0 && len(later) > 0 {
		return &task.Error{Code: task.CodeNothingToRetry, Task: lastID(later),
			Message: "all items have succeeded, in the batch or in one of its retries"}
	}
	if len(again) == 0 {
		return nothingToRetry("all items of the batch have succeeded")
	}
	items := s.Items(r.Of)
	for _, index := range again {
		item, err := items.Get(index)
		if err = cmp.Or(err, r.Values.applyToItem(&item)); err == nil {
			err = d.Add(item)
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

// copyTars completes a draft with the earlier tars and the new ones, and returns their size. A tar that
// is in the object store is copied later, by the leader.
func (s *Service) copyTars(r Retry, d *Draft) (size int64, err error) {
	tars, err := s.TarsOf(r.Of)
	if err != nil {
		return 0, err
	}
	tars = append(tars, r.Tars...)
	for _, tar := range tars {
		size += int64(len(tar))
	}
	if len(tars) > maxTars || size > maxTarsBytes {
		return 0, &task.Error{Code: task.CodeTooLarge, Message: fmt.Sprintf("a retry also keeps the files of the batches before it, and may have at most %d tars with %s together: "+
			"send only the files that have changed, or retry the first batch", maxTars, api.Size(maxTarsBytes))}
	}
	return size, d.Complete(tars...)
}

// OpenSecrets decrypts the secrets that the items of a batch share.
func (s *Service) OpenSecrets(b *state.Batch) (*task.Secrets, error) {
	var m ecsv1.Secrets
	if sealed := b.Template.Spec.Secrets; len(sealed) > 0 {
		plain, err := s.box.Open(sealed, []byte(b.ID()))
		if err == nil {
			err = proto.Unmarshal(plain, &m)
		}
		if err != nil {
			return nil, fmt.Errorf("open the secrets of batch %s: %w", b.ID(), err)
		}
	}
	return wire.ToSecrets(&m), nil
}
