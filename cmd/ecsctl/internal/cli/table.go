package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"ecs/internal/text"
	"ecs/proto/api"
)

// BytesText formats a number of bytes for people.
func BytesText(n int64) string { return api.Size(n).Rounded() }

// Sheet prints names and values, one pair per line. It skips empty values.
type Sheet struct{ w *tabwriter.Writer }

// NewSheet returns a sheet that prints to w when it is flushed.
func NewSheet(w io.Writer) Sheet { return Sheet{tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)} }

// Line adds a name with its value, unless the value is empty.
func (s Sheet) Line(name, value string) {
	if value != "" {
		fmt.Fprintf(s.w, "%s:\t%s\n", name, Cell(value))
	}
}

// Flush prints the lines, with their values aligned.
func (s Sheet) Flush() error { return s.w.Flush() }

// When formats a time for people, together with its age. It returns "" for the zero time.
func When(t, now time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.Local().Format("2006-01-02 15:04:05.000 MST") + " (" + Age(t, now) + " ago)"
}

// Table prints rows in columns with a header.
type Table struct {
	Header []string
	Rows   [][]string
}

// NewTable returns a table without rows.
func NewTable(header ...string) *Table { return &Table{Header: header} }

// Add appends a row.
func (t *Table) Add(cells ...string) { t.Rows = append(t.Rows, cells) }

// Print prints the table. Every cell goes through Cell.
func (t *Table) Print(w io.Writer) error {
	columns := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	for _, row := range append([][]string{t.Header}, t.Rows...) {
		shown := make([]string, len(row))
		for i, c := range row {
			shown[i] = Cell(c)
		}
		fmt.Fprintln(columns, strings.TrimRight(strings.Join(shown, "\t"), "\t"))
	}
	return columns.Flush()
}

// Cell makes text safe for one line of a terminal, so that an image name, a label or a
// reason from another user can't move the cursor or fake a row.
func Cell(s string) string { return text.Line(cmp.Or(s, "-"), text.Escaped) }

// Printable is like Cell, for text with several lines.
func Printable(s string) string { return text.Lines(s, text.Escaped) }

// PrintJSON prints v as JSON.
func PrintJSON(w io.Writer, v any) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}

// Shorten truncates text to n characters.
func Shorten(s string, n int) string {
	runes := []rune(s)
	if len(runes) <= n {
		return s
	}
	return string(runes[:n-3]) + "..."
}

// Age returns how long ago t was, in one unit.
func Age(t, now time.Time) string {
	if t.IsZero() {
		return ""
	}
	return Span(now.Sub(t))
}

// Span formats a duration in a suitable unit.
func Span(d time.Duration) string {
	switch {
	case d < 0:
		return "0s"
	case d < 10*time.Second:
		return strconv.FormatFloat(d.Seconds(), 'f', 1, 64) + "s"
	case d < 2*time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < 2*time.Hour:
		return fmt.Sprintf("%dm", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", int(d.Hours()))
	}
	return fmt.Sprintf("%dd", int(d.Hours()/24))
}
