package batch

import (
	"fmt"
	"slices"

	"ecs/cmd/ecsctl/batch/table"
)

// maxStoredColumns leaves room for the results in the 16,384 columns of a spreadsheet.
const maxStoredColumns = 16_000

// storedColumns are the columns that --csv stores in the cluster: those of all tables and JSON objects in the order
// of their first appearance, without those that only --secret-env uses.
type storedColumns struct {
	shown, secret []string // the names that the command line uses outside of --secret-env, and only there
	names         []string

	header []string // of the last row
	places []int    // for each of header, its index in names, or leftOut
}

const (
	leftOut  = -1
	unplaced = -2
)

// arrange returns the cells of a row in the order of the stored columns, to which it adds those that are new.
func (c *storedColumns) arrange(header, cells []string) ([]string, error) {
	if !slices.Equal(header, c.header) {
		c.place(header)
	}
	if len(c.names) > maxStoredColumns {
		return nil, fmt.Errorf("it has more than the %d columns that --csv can print: remove some, or use --json", maxStoredColumns)
	}
	row := make([]string, len(c.names))
	for i, at := range c.places[:min(len(cells), len(c.places))] {
		if at != leftOut {
			row[at] = cells[i]
		}
	}
	return row, nil
}

// place finds a column of its own for each name of a header.
func (c *storedColumns) place(header []string) {
	c.header, c.places = header, slices.Repeat([]int{unplaced}, len(header))
	mark := func(names []string, as int) {
		for _, name := range names {
			for _, i := range table.Match(header, name) {
				c.places[i] = as
			}
		}
	}
	mark(c.secret, leftOut)
	mark(c.shown, unplaced)
	taken := make([]bool, len(c.names))
	isExact := func(a, b string) bool { return a == b }
	isRespelled := func(a, b string) bool { return table.Match([]string{a}, b) != nil }
	for _, matches := range []func(a, b string) bool{isExact, isRespelled} {
		for i, name := range header {
			for at := 0; at < len(taken) && c.places[i] == unplaced; at++ {
				if !taken[at] && matches(c.names[at], name) {
					c.places[i], taken[at] = at, true
				}
			}
		}
	}
	for i, name := range header {
		if c.places[i] == unplaced {
			c.places[i], c.names = len(c.names), append(c.names, name)
		}
	}
}
