package dashboard

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"ecs/control/api/dashboard/terminal"
	"ecs/proto/api"
)

// failuresPerPage is small, because each refresh of the page may read these results from the object store.
const failuresPerPage = 10

// failedItems is one page of the items of a batch that have failed. It comes from the batch's results, because the
// list of tasks loses an item with its record.
type failedItems struct {
	Rows    []failedItem
	Pager   pager
	Problem string // why they can't be listed now
}

// failedItem puts the result of an item into words.
type failedItem struct {
	api.BatchResult
	Input string
	Badge badge
	Why   string
}

// listFailedItems returns the page that the visitor has asked for. others are the arguments of some items, which show
// what is special even about a single failed one.
func listFailedItems(t *request, b *api.Batch, others []string) (*failedItems, error) {
	v, after := new(failedItems), t.query("after").Get("after")
	if after != "" {
		v.Pager.First = t.with(t.r.URL.Query(), url.Values{"after": nil})
	}
	var page api.BatchResults
	err := t.v.Ask(fmt.Sprintf("%s/results?failed=true&limit=%d&max_inline=%d&after=%s",
		t.subject("batches"), failuresPerPage, storedBytes, url.QueryEscape(cmp.Or(after, "0"))), &page)
	if problem, ok := errors.AsType[*api.Problem](err); ok {
		v.Problem = sentence("the failed items can't be listed: " + problem.Detail) // the rest of the page needs no object store
		return v, nil
	} else if err != nil {
		return nil, err
	}
	if c := page.Counts; page.Next < c.Succeeded+c.Failed+c.Cancelled {
		v.Pager.Next = t.with(t.r.URL.Query(), url.Values{"after": {strconv.Itoa(page.Next)}})
	}
	inputs := make([]string, len(page.Results))
	for i, r := range page.Results {
		inputs[i] = cmp.Or(terminal.Plain(r.Name), shell(r.Args))
	}
	for i, input := range distinct(slices.Concat(inputs, others))[:len(inputs)] {
		r := page.Results[i]
		row := taskRow{Task: api.Task{State: api.StateFinished, Spec: b.Spec, Outcome: r.Outcome, ExitCode: r.ExitCode,
			Signal: r.Signal, Reason: r.Reason, Stdout: r.Stdout, Stderr: r.Stderr}}
		v.Rows = append(v.Rows, failedItem{BatchResult: r, Input: input, Badge: row.Badge(), Why: cmp.Or(row.ErrorLine(), brief(row.Why()))})
	}
	return v, nil
}

// nameItems makes the rows of a batch's tasks show their own arguments instead of the command that they share. It
// returns these arguments in full.
func nameItems(b *api.Batch, rows []taskRow) []string {
	inputs := make([]string, len(rows))
	for i, r := range rows {
		inputs[i] = shell(r.Spec.Command[min(len(b.Spec.Command), len(r.Spec.Command)):])
	}
	for i, input := range distinct(inputs) {
		rows[i].Input = input
	}
	return inputs
}

// distinct shortens texts for a list. If they all have the same long beginning, such as a script into which the inputs
// were inserted, it leaves out most of that.
func distinct(texts []string) []string {
	const kept = 20 // bytes before the first difference
	cut := 0
	if len(texts) > 0 {
		// What the first and the last in sorted order have in common, all have.
		first, last := slices.Min(texts), slices.Max(texts)
		for first != last && cut < len(first) && first[cut] == last[cut] {
			cut++
		}
		for cut -= kept; cut > 0 && !utf8.RuneStart(first[cut]); {
			cut--
		}
	}
	shown := make([]string, len(texts))
	for i, text := range texts {
		if cut > 2*kept {
			text = "…" + text[cut:]
		}
		shown[i] = brief(strings.TrimSpace(text))
	}
	return shown
}
