package table

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ecs/internal/lazy"
)

// searchedRows is how many rows at the beginning of a file may be its header.
const searchedRows = 100

var (
	usualSeparators = []string{",", ";", "\t", "|"}
	// separatorLine is the first line with which a file tells Excel its separator.
	separatorLine = lazy.Regexp(`^(?i)"?sep=([^"\r\n])"?[,;\t ]*[\r\n]`)
	// columnName matches what is more likely the name of a column than a value.
	columnName = lazy.Regexp(`^\s*([\pL_#][\pL\pM\pN\s_()%-]*)?$`)
)

// candidate is a row that may be the header, if the file has a certain separator.
type candidate struct {
	record
	body   scanner // what follows the row
	before int     // how many rows above it are not empty
	above  int     // how many cells of the row right above it are filled
}

// candidates returns the first rows that are not empty, for each of the separators.
func candidates(from scanner, separators []string) (all []candidate) {
	for _, separator := range separators {
		s := from
		s.separator = separator
		for before, above := 0, 0; before < searchedRows && s.hasMore(); {
			r, err := s.next()
			if err != nil { // the separator is wrong, or a title has a stray quote
				s.skipLine()
				before++
			} else if r.filled() > 0 {
				all = append(all, candidate{r, s, before, above})
				before++
			}
			above = r.filled()
		}
	}
	// Of the readings of one line, that with the most cells comes first.
	slices.SortStableFunc(all, func(a, b candidate) int { return cmp.Or(a.line-b.line, len(b.cells)-len(a.cells)) })
	return all
}

// findHeader returns the header of a file that is not blank.
func findHeader(content window, o Options) (candidate, error) {
	from, separators := scanner{window: content, line: 1}, usualSeparators
	if told := separatorLine().FindStringSubmatch(content.beginning()); told != nil && from.hasMore() {
		o.Separator = cmp.Or(o.Separator, told[1])
		from.skipLine()
	}
	if o.Separator != "" {
		separators = []string{o.Separator}
	}
	for from.line < o.HeaderLine && from.hasMore() {
		from.skipLine()
	}
	all := candidates(from, separators)
	if o.HeaderLine > 0 {
		all = slices.DeleteFunc(all, func(c candidate) bool { return c.line != o.HeaderLine })
	}
	if len(all) == 0 {
		return candidate{}, fmt.Errorf("line %d is no header, because it is empty or has a quote that is not closed: name the line with the columns' names with --header-line", max(from.line, o.HeaderLine))
	}
	best := withMostNames(all, o.Wanted)
	if len(best) == 0 { // the caller only lists the columns
		header, _ := byShape(all)
		return header, nil
	}
	header := best[0]
	if len(header.cells) == 1 && o.Separator == "" {
		header.body.separator = noSeparator
	}
	return header, checkUnambiguous(header, best[1:])
}

// withMostNames returns the candidates that have the most of the names, and at least one.
func withMostNames(all []candidate, names []string) (best []candidate) {
	most := 1
	for _, c := range all {
		n := 0
		for _, name := range names {
			n += min(1, len(Match(c.cells, name)))
		}
		if n > most {
			most, best = n, nil
		}
		if n == most {
			best = append(best, c)
		}
	}
	return best
}

// checkUnambiguous returns an error if there is reason to doubt the header. The rivals have as many of
// the wanted names.
func checkUnambiguous(header candidate, rivals []candidate) error {
	// A title is narrower than the table, or is set off by an empty row. Above a single column, it is one row.
	if width := header.filled(); header.above >= width && (width > 1 || header.before > 1) {
		return fmt.Errorf("line %d has the names that the command uses, but the row above it looks like a part of the table too: name the line with the columns' names with --header-line", header.line)
	}
	for _, r := range rivals {
		switch {
		case len(r.cells) == 1 || slices.Equal(r.cells, header.cells):
		case r.line == header.line:
			return fmt.Errorf("both %q and %q may separate the columns in line %d: choose one with --separator", header.body.separator, r.body.separator, r.line)
		case r.above == 0 || header.filled() == 1 || len(r.cells) > len(header.cells),
			r.line == header.line+1 && r.body.separator != header.body.separator:
			return fmt.Errorf("both line %d and line %d may be the header: choose one with --header-line", header.line, r.line)
		}
	}
	return nil
}

// byShape finds the header without knowing any name. regular reports whether most rows have as many
// cells as the header, which has several. Otherwise the header is the first row.
func byShape(all []candidate) (header candidate, regular bool) {
	type shape struct {
		separator string
		cells     int
	}
	alike, rows := make(map[shape]int), make(map[string]int)
	for _, c := range all {
		alike[shape{c.body.separator, len(c.cells)}]++
		rows[c.body.separator]++
	}
	header, most := all[0], 1
	for _, c := range all {
		n := alike[shape{c.body.separator, len(c.cells)}]
		if n > most && 2*n > rows[c.body.separator] && 2*c.filled() > max(2, len(c.cells)) {
			header, most = c, n
		}
	}
	return header, most > 1
}

// Resembles reports whether the first lines of a file look like a table with a header. It is sure if the header has
// names above numbers, or follows a line that names the separator.
func Resembles(lines string) (resembles, sure bool) {
	if separatorLine().MatchString(lines) {
		return true, true
	}
	all := candidates(scanner{window: window{rest: lines}, line: 1}, usualSeparators)
	if len(all) == 0 {
		return false, false
	}
	header, regular := byShape(all)
	if !regular || slices.ContainsFunc(header.cells, func(name string) bool { return !columnName().MatchString(name) }) {
		return false, false
	}
	first, err := header.body.next()
	return true, err == nil && namesNumbers(header.record, first)
}

// isAligned reports whether each name in a header has a space before it, as in "id, name".
func isAligned(names []string) bool {
	return len(names) > 1 && names[1] != "" &&
		!slices.ContainsFunc(names[1:], func(name string) bool { return name != "" && !strings.HasPrefix(name, " ") })
}
