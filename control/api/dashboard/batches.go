package dashboard

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"ecs/proto/api"
)

// batchRow puts a batch into words.
type batchRow struct{ api.Batch }

func batchRows(batches []api.Batch) (rows []batchRow) {
	for i := range batches {
		rows = append(rows, batchRow{batches[i]})
	}
	return rows
}

// Badge returns the batch's state.
func (b batchRow) Badge() badge {
	switch {
	case b.Cancelled && !b.Finished():
		return badge{"stopping", "warn"}
	case b.Halted && !b.Finished():
		return badge{"halting", "warn"}
	case b.Halted:
		return badge{"halted", "bad"}
	case b.Paused:
		return badge{"paused", "warn"}
	case !b.Finished():
		return badge{b.State, "live"}
	case b.Counts.Failed > 0 && !b.Cancelled:
		return badge{count(b.Counts.Failed) + " failed", "bad"}
	case b.Unsuccessful() > 0:
		return badge{"cancelled", "off"}
	case b.ResultsGone > 0:
		return badge{plural(b.ResultsGone, "result") + " gone", "warn"}
	}
	return badge{"succeeded", "good"}
}

// Unsuccessful returns how many items have failed or were cancelled.
func (b batchRow) Unsuccessful() int { return b.Counts.Failed + b.Counts.Cancelled }

// Done returns how many items have ended.
func (b batchRow) Done() int { return b.Counts.Succeeded + b.Unsuccessful() }

// Elapsed returns the time from the batch's submission until its end, or until now.
func (b batchRow) Elapsed() string {
	return duration(cmp.Or(b.FinishedAt, time.Now()).Sub(b.SubmittedAt))
}

// segment is a part of a progress bar, in percent.
type segment struct {
	Begin, Width float64
	Tone         string
}

// Progress returns the parts of the batch's progress bar.
func (b batchRow) Progress() (parts []segment) {
	c, before := b.Counts, 0
	tones := []string{"good", "bad", "off", "live"}
	if b.ResultsGone > 0 {
		tones[0] = "warn"
	}
	for i, n := range []int{c.Succeeded, c.Failed, c.Cancelled, c.Running} {
		parts = append(parts, segment{percent(before, c.Items), percent(n, c.Items), tones[i]})
		before += n
	}
	return parts
}

type batchList struct {
	Name    string // empty for all batches
	Batches []batchRow
	Pager   pager
}

func batchesPage(t *request) error {
	f := t.query("owner", "name", "cursor")
	q := t.owned(f)
	q.Set("limit", strconv.Itoa(perPage))
	var list api.BatchList
	if err := t.v.Ask("/v2/batches?"+q.Encode(), &list); err != nil {
		return err
	}
	return t.renderLive("batches", page{Title: "Batches", Nav: "batches", Data: batchList{f.Get("name"), batchRows(list.Batches), t.pager(f, list.Next)}})
}

type batchView struct {
	batchRow
	Own      bool // only its owner may retry a batch, or change its pace
	Items    *taskList
	Failures *failedItems // nil if no item has failed
}

func batchPage(t *request) (err error) {
	v := new(batchView)
	if err := t.v.Ask(t.subject("batches"), &v.Batch); err != nil {
		return err
	}
	t.id = v.ID // the address may have had a name
	v.Own = v.Owner == t.r.Caller.Owner
	if v.Items, err = listTasks(t, url.Values{"batch": {v.ID}, "owner": {v.Owner}}); err != nil {
		return err
	}
	arguments := nameItems(&v.Batch, v.Items.Tasks)
	if v.Counts.Failed > 0 {
		if v.Failures, err = listFailedItems(t, &v.Batch, arguments); err != nil {
			return err
		}
	}
	return t.renderLive("batch", page{Title: "Batch " + cmp.Or(v.Name, v.ID), Nav: "batches", Data: v})
}

// pauseBatch returns the handler that pauses a batch, or resumes it.
func pauseBatch(paused bool) func(*request) error {
	return func(t *request) error {
		return t.post("batches", t.subject("batches")+"/update", fmt.Appendf(nil, `{"paused":%t}`, paused))
	}
}

// changePace sends the fields of the form that changes the pace of a batch. An empty rate removes the limit.
func changePace(t *request) error {
	body, err := json.Marshal(map[string]json.Number{
		"parallel": json.Number(t.r.PostForm.Get("parallel")),
		"rate":     json.Number(cmp.Or(t.r.PostForm.Get("rate"), "0")),
	})
	if err != nil {
		return &api.Problem{Status: http.StatusBadRequest, Title: "Bad request", Code: api.CodeBadRequest,
			Detail: "write the items at once and the starts per second as numbers, such as 8 and 0.5"}
	}
	return t.post("batches", t.subject("batches")+"/update", body)
}
