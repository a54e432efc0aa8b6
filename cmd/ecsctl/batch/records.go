package batch

import (
	"fmt"
	"slices"
	"strconv"

	"ecs/cmd/ecsctl/batch/pattern"
	"ecs/cmd/ecsctl/batch/spool"
	"ecs/proto/api"
)

// input is all that the items are made from. Its memory does not grow with their number.
type input struct {
	rows    spool.List // of the records; see add
	isTable bool
	columns []string // of the first table
	used    []string // the columns that the command line names, in its spelling
	// shown is how many of used stand outside of --secret-env. They come first.
	shown  int
	stored *storedColumns // nil without --csv
}

// record is the line or row of one item.
type record struct {
	pattern.Values          // without the cells that only --secret-env uses
	row            []string // a cell for each of input.used
	stored         []string // the cells for input.stored
	file           string   // for messages
	number         int      // of its line
}

func (r record) String() string { return fmt.Sprintf("line %d of %s", r.number, r.file) }

func (in *input) count() int { return in.rows.Len() }

// add appends a record, of whose Values it needs only the line.
func (in *input) add(r record) error {
	if in.count() == api.MaxBatchItems {
		return fmt.Errorf("line %d is one too many, because a batch can have at most %d items: split the input", r.number, api.MaxBatchItems)
	}
	in.rows.Add(slices.Concat([]string{r.file, strconv.Itoa(r.number), r.Line}, r.row, r.stored))
	return nil
}

func (in *input) record(index int) (r record) {
	row := in.rows.At(index)
	r.number, _ = strconv.Atoi(row[1]) // add has written it
	r.file, r.Line = row[0], row[2]
	if cells := row[3:]; in.isTable {
		r.row, r.stored = cells[:len(in.used)], cells[len(in.used):]
		r.Columns, r.Cells = in.used[:in.shown], cells[:in.shown]
	}
	return r
}

// records iterates over the records with their indexes.
func (in *input) records(yield func(int, record) bool) {
	for i := range in.count() {
		if !yield(i, in.record(i)) {
			return
		}
	}
}

// firstWhere returns the first record for which a condition holds.
func (in *input) firstWhere(holds func(record) bool) (_ record, found bool) {
	for _, r := range in.records {
		if holds(r) {
			return r, true
		}
	}
	return record{}, false
}
