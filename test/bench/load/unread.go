package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"ecs/proto/api"
)

// unreadBatch is a detached batch in a cluster with an object store. Its batchRun ends with the batch,
// and the results are read only after that.
type unreadBatch struct {
	batchRun
	ReadSeconds float64 `json:"read_seconds"`
	// ReadPeakMiB is LeaderPeakMiB after the results have been read.
	ReadPeakMiB float64 `json:"read_peak_mib"`
	// Gone counts the results without their output. They are no error, so that earlier releases can be measured.
	Gone int `json:"gone"`
}

func measureUnread(ctx context.Context, o options) (rows []unreadBatch, err error) {
	o.warmup = time.Second // the records of a longer warm-up would count in the peak
	for _, items := range o.batchItems {
		var row unreadBatch
		if _, err := onNewPlane(ctx, o, func(p *plane, client *api.Client, _ *caller) (int, error) {
			return items, row.measure(ctx, p, client, items)
		}); err != nil {
			return nil, fmt.Errorf("%d items: %w", items, err)
		}
		rows = append(rows, row)
	}
	return rows, nil
}

func (u *unreadBatch) measure(ctx context.Context, p *plane, client *api.Client, items int) error {
	cost := p.startMeter()
	batch, err := submitBatch(ctx, client, items)
	for err == nil && !batch.Finished() {
		batch, err = client.Batch(ctx, batch.ID, 30*time.Second)
	}
	if err != nil {
		return err
	}
	u.batchRun = cost(items)
	read := 0
	for r, err := range client.FollowBatch(ctx, batch.ID, api.ResultOptions{}) {
		if err != nil {
			return err
		}
		if read++; r.Forgotten {
			u.Gone++
		} else if err := checkItem(r); err != nil {
			return err
		}
	}
	if read != items {
		return fmt.Errorf("%d results are missing", items-read)
	}
	all := cost(items)
	u.ReadSeconds, u.ReadPeakMiB = all.Seconds-u.Seconds, all.LeaderPeakMiB
	return nil
}

func printUnread(w *strings.Builder, rows []unreadBatch) {
	fmt.Fprint(w, "unread: a detached batch with a directory as object store, from its submission to its end; then all results are read\n\n")
	t := newTable(w, "items", "items/s", "leader's peak MiB", "results read/s", "peak after reading MiB", "results gone", "CPU an item, ms")
	for _, r := range rows {
		t.row("%d\t%.0f\t%.0f\t%.0f\t%.0f\t%d\t%s", r.Tasks, r.perSecond(), r.LeaderPeakMiB, float64(r.Tasks)/r.ReadSeconds, r.ReadPeakMiB, r.Gone, r.CPU)
	}
	t.end()
}
