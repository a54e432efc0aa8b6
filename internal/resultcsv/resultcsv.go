// Package resultcsv formats the results of a batch as CSV, for ecsctl and the dashboard.
//
// A row has the item's input, its outcome, exit code and stdout, and then any fields of the JSON object in
// that stdout. All of this is untrusted, so no cell is a formula for a spreadsheet or a command for a terminal,
// unless Options.Exact is set. Numbers stay as they are, so that programs can compute with them.
package resultcsv

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"ecs/internal/text"
	"ecs/proto/api"
)

// MaxStdout is the longest stdout that a row can have, in bytes. Callers need not fetch a longer one.
const MaxStdout = 8 << 20

// outputMissing replaces the outcome "exited" in a row that lacks its stdout, because a file has no exit status.
const outputMissing = "output_missing"

// Options say what a table has besides its usual columns, and how it is written.
type Options struct {
	Fields  []string // the members of the JSON object in stdout that become columns
	Exact   bool     // cells stay as they are, even if a spreadsheet or a terminal would obey them
	Reasons bool     // a column says why an item has not succeeded
	BOM     bool     // a byte-order mark tells Excel that the file is UTF-8
}

// resultColumns returns the names of the columns that every result has.
func (o Options) resultColumns() []string {
	if o.Reasons {
		return []string{"outcome", "exit_code", "stdout", "reason"}
	}
	return []string{"outcome", "exit_code", "stdout"}
}

// Table formats the rows of one batch. Its memory does not grow with their number.
type Table struct {
	columns []string // of the input; none if that consists of lines
	whole   bool     // the items have their rows, and not only the cells that their command uses
	options Options

	unseen        []string // the fields that no object has had so far
	objects       int
	others        []string // the names in the first object that are not among the fields
	changed, long int      // how many cells were made harmless, and how many are too long for a spreadsheet
}

// New returns the table for a batch. sample is any of its results, or nil if there is none.
func New(b *api.Batch, sample *api.BatchResult, o Options) *Table {
	t := &Table{columns: b.Columns, whole: len(b.Columns) > 0, options: o, unseen: slices.Clone(o.Fields)}
	if !t.whole && sample != nil {
		t.columns = slices.Sorted(maps.Keys(sample.Cells))
	}
	return t
}

// Header returns the first line, in which every column has a name of its own.
func (t *Table) Header() []byte {
	inputs := t.columns
	if len(inputs) == 0 {
		inputs = []string{"input"}
	}
	resultColumns := t.options.resultColumns()
	names := slices.Concat(inputs, resultColumns, t.options.Fields)
	for i, name := range names { // names must differ in the form that a reader gets
		names[i] = t.harmless(strings.ReplaceAll(name, "\r\n", "\n"))
	}
	// A name belongs to the result's column, or else to the first that has it. Only the other columns are renamed.
	owner := map[string]int{"": -1}
	for i, name := range resultColumns {
		owner[name] = len(inputs) + i
	}
	isTaken := func(name string) bool { _, taken := owner[name]; return taken }
	for i, name := range names {
		if !isTaken(name) {
			owner[name] = i
		}
	}
	tried := make(map[string]int)
	for i, name := range names {
		switch {
		case owner[name] == i:
			continue
		case name == "":
			name = "column_" + strconv.Itoa(i+1)
		case i >= len(inputs):
			name = "stdout_" + name
		case slices.Contains(resultColumns, name):
			name = "input_" + name
		}
		for names[i] = name; isTaken(names[i]); tried[name]++ {
			names[i] = t.harmless(name + "_" + strconv.Itoa(tried[name]+2))
		}
		owner[names[i]] = i
	}
	if t.options.BOM {
		return append([]byte("\ufeff"), t.line(names)...)
	}
	return t.line(names)
}

// Row returns the line for a result. stdout is what the caller could get of that stream, and stderr needs only its
// last ReasonBytes. missing has a sentence for each part that the line lacks.
func (t *Table) Row(r *api.BatchResult, stdout, stderr []byte) (line []byte, missing []string) {
	cells, ok := t.inputOf(r)
	if !ok {
		missing = append(missing, "its stored cells do not match the columns of the other items: run the batch with --csv, or print it with --json")
	}
	outcome, code, fields := r.Outcome, "", make([]string, len(t.options.Fields))
	if r.ExitCode != nil {
		code = strconv.Itoa(*r.ExitCode)
	}
	if why := whyUnusable(r, stdout); why != "" {
		if stdout, missing = nil, append(missing, why); outcome == api.OutcomeExited {
			outcome = outputMissing
		}
	} else if len(fields) > 0 && !t.fillFields(fields, stdout) && r.Succeeded() {
		missing = append(missing, whyNoObject(stdout))
	}
	if rest, found := bytes.CutSuffix(stdout, []byte("\n")); found {
		stdout = bytes.TrimSuffix(rest, []byte("\r"))
	}
	cells = append(cells, outcome, code, string(stdout))
	if t.options.Reasons {
		cells = append(cells, reasonOf(r, stderr, missing))
	}
	return t.line(append(cells, fields...)), missing
}

// inputOf returns a cell for each column of the input, and whether the result fits these columns.
func (t *Table) inputOf(r *api.BatchResult) (cells []string, fits bool) {
	if len(t.columns) == 0 {
		return []string{cmp.Or(r.Name, strings.Join(r.Args, " "))}, len(r.Cells) == 0
	}
	cells = make([]string, len(t.columns))
	if t.whole {
		return cells, copy(cells, r.Row) == len(r.Row)
	}
	fits = len(r.Cells) == len(cells)
	for i, name := range t.columns {
		cell, found := r.Cells[name]
		cells[i], fits = cell, fits && found
	}
	return cells, fits
}

// whyUnusable returns "" if stdout is all that the program has printed. A part would look like the whole in a cell.
func whyUnusable(r *api.BatchResult, stdout []byte) string {
	s := cmp.Or(r.Stdout, new(api.Stream))
	if s.Bytes > MaxStdout {
		return fmt.Sprintf("its stdout is longer than the %s that a cell can have: `ecsctl logs %s` prints it", api.Size(MaxStdout), r.Task)
	}
	sum := sha256.Sum256(stdout[:min(int64(len(stdout)), s.Kept)])
	if r.Forgotten || int64(len(stdout)) != s.Bytes || s.Kept > 0 && s.SHA256 != "" && s.SHA256 != hex.EncodeToString(sum[:]) {
		return "its row has no stdout"
	}
	return ""
}

// fillFields sets a cell for each field. It reports whether stdout is a JSON object.
func (t *Table) fillFields(cells []string, stdout []byte) bool {
	var object map[string]json.RawMessage
	if json.Unmarshal(bytes.TrimPrefix(stdout, []byte("\ufeff")), &object) != nil || object == nil {
		return false
	}
	if t.objects++; t.objects == 1 {
		isField := func(name string) bool { return slices.Contains(t.options.Fields, name) }
		t.others = slices.DeleteFunc(slices.Sorted(maps.Keys(object)), isField)
	}
	t.unseen = slices.DeleteFunc(t.unseen, func(name string) bool { return object[name] != nil })
	for i, name := range t.options.Fields {
		cells[i] = text.OfJSON(object[name])
	}
	return true
}

// CheckFields returns an error if no row so far has a field, although the items print one with a similar name.
func (t *Table) CheckFields() error {
	for _, name := range t.unseen {
		if similar := text.Similar(name, t.others); similar != "" {
			return fmt.Errorf("the column %s is empty, because no item has printed that field: did you mean %q?", name, similar)
		}
	}
	return nil
}

// Warnings returns what a user should know about the rows so far.
func (t *Table) Warnings() (all []string) {
	if !t.whole && len(t.columns) > 0 {
		all = append(all, "the table has only the columns that the command uses: `ecsctl batch run --csv` stores all, also with --detach")
	}
	if t.objects > 0 && len(t.unseen) > 0 && t.CheckFields() == nil {
		all = append(all, fmt.Sprintf("no item has printed the field %s: check its spelling", strings.Join(t.unseen, " or ")))
	}
	if t.changed > 0 {
		all = append(all, fmt.Sprintf(`in %d of the cells, ' was put before what a spreadsheet might evaluate, or `+
			`control characters and invalid UTF-8 are written like \x1b: --exact-cells changes no cell`, t.changed))
	}
	if t.long > 0 {
		all = append(all, fmt.Sprintf("in %d of the cells, there are more than the %d characters that Excel can hold: read the table with a program such as pandas", t.long, longestInExcel))
	}
	return all
}
