// Package pattern finds the places in a word of the command line that stand for an item's line or
// cells, and fills them. What it has filled in is never searched again.
package pattern

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/lazy"
)

// Values are what an item was made from.
type Values struct {
	Line string // for a row of a table, a label
	// Cells has a cell for each of Columns, and both are nil for a line. The rows of a table share Columns,
	// because a map for each would take several times the memory.
	Columns, Cells []string
}

// NewValues returns the values for a line and for cells by their columns.
func NewValues(line string, cells map[string]string) Values {
	v := Values{Line: line, Columns: slices.Sorted(maps.Keys(cells))}
	for _, name := range v.Columns {
		v.Cells = append(v.Cells, cells[name])
	}
	return v
}

// Of returns the cell of a column, or the line for "".
func (v Values) Of(name string) string {
	if name == "" {
		return v.Line
	}
	if at := slices.Index(v.Columns, name); at >= 0 {
		return v.Cells[at]
	}
	return ""
}

// ByColumn returns the cells by their columns.
func (v Values) ByColumn() map[string]string {
	cells := make(map[string]string, len(v.Cells))
	for i, name := range v.Columns {
		cells[name] = v.Cells[i]
	}
	return cells
}

// Pattern is a word with places for values.
type Pattern struct {
	texts []string // around the places, so there is one more of them
	names []string // the column of each place, or "" for the line
}

// ForLine returns the pattern of a word in which a placeholder stands for the line. An empty placeholder stands nowhere.
func ForLine(word, placeholder string) Pattern {
	if placeholder == "" {
		return Pattern{texts: []string{word}}
	}
	texts := strings.Split(word, placeholder)
	return Pattern{texts, make([]string, len(texts)-1)}
}

var (
	// braces matches a variable of a shell, a name in double braces, or one in single braces.
	braces = lazy.Regexp(`\$\{[^{}]*\}|\{\{[^{}]*\}\}|\{[^{}]*\}`)
	// likeAName matches what is taken for a mistyped column, unless it is likeAwk.
	likeAName = lazy.Regexp(`^[\pL_][\pL\pM\pN_]*([ .-][\pL\pM\pN_]+)*( \([^()$"'.]+(\b\.[^()$"'.]*)*\))?$`)
	likeAwk   = lazy.Regexp(`^\s*(print|printf|next|exit|getline)\b`)
	// likeParallel matches a word with which GNU parallel means a column.
	likeParallel = lazy.Regexp(`^\{\d+\}$`)
)

// Names returns all that stands in single braces in the words, and so may be a column. {} gives "".
func Names(words ...string) (names []string) {
	for _, word := range words {
		for _, found := range braces().FindAllString(word, -1) {
			if name := found[1 : len(found)-1]; !strings.Contains(name, "{") && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// ForCells returns the pattern of a word in which {name} stands for a cell, if the name is one of known.
// {{name}} is the text {name} if it is like a name, or if {name} would not be text. Other braces are text too, because
// scripts are full of them, unless they seem to mean one of the columns. That is an error.
func ForCells(word string, known, columns []string) (Pattern, error) {
	p, from := Pattern{texts: []string{""}}, 0
	write := func(text string) { p.texts[len(p.texts)-1] += text }
	for _, at := range braces().FindAllStringIndex(word, -1) {
		write(word[from:at[0]])
		from = at[1]
		found := word[at[0]:at[1]]
		name := strings.Trim(found, "{}")
		meant := slices.Contains(known, name) || seemsAColumn(name, word[:at[0]], columns) || likeParallel().MatchString(word)
		switch {
		case found[0] == '$':
			write(found)
		case found[1] == '{' && (meant || likeAName().MatchString(name) || found == word && likeParallel().MatchString("{"+name+"}")):
			write("{" + name + "}")
		case !meant:
			write(found)
		case slices.Contains(known, name):
			p.texts, p.names = append(p.texts, ""), append(p.names, name)
		case hasFormat(name, columns):
			return p, fmt.Errorf("there is no column %s, and a cell can't be formatted: the columns are %s; if the braces are meant for the program, write {%[1]s}", found, List(columns))
		default:
			return p, fmt.Errorf("there is no column %s: the columns are %s; if the braces are meant for the program, write {%[1]s}", found, List(columns))
		}
	}
	write(word[from:])
	return p, nil
}

// ForSecret is like ForCells, but leaves all other braces as they are, also double ones, because a secret may have any.
func ForSecret(word string, known []string) Pattern {
	p, from := Pattern{}, 0
	for _, at := range braces().FindAllStringIndex(word, -1) {
		if name := word[at[0]+1 : at[1]-1]; slices.Contains(known, name) {
			p.texts, p.names, from = append(p.texts, word[from:at[0]]), append(p.names, name), at[1]
		}
	}
	p.texts = append(p.texts, word[from:])
	return p
}

// LikeAName reports whether a text in braces could be meant as the name of a column.
func LikeAName(name string) bool { return likeAName().MatchString(name) }

// List lists columns for a message.
func List(columns []string) string {
	const most, longest = 40, 60
	var all []string
	for _, name := range columns[:min(len(columns), most)] {
		all = append(all, "{"+cli.Shorten(strings.Join(strings.Fields(name), " "), longest)+"}")
	}
	if len(columns) > most {
		all = append(all, fmt.Sprintf("and %d more", len(columns)-most))
	}
	return strings.Join(all, ", ")
}

// Varies reports whether the pattern has a place for a value.
func (p Pattern) Varies() bool { return len(p.names) > 0 }

// IsValue reports whether the pattern is one place and nothing else.
func (p Pattern) IsValue() bool { return slices.Equal(p.texts, []string{"", ""}) }

// Prefix returns the text before the first place, which is all of it unless the pattern varies.
func (p Pattern) Prefix() string { return p.texts[0] }

// String returns the word with {} or {column} in its places.
func (p Pattern) String() string {
	return p.Join(unchanged, func(name string) string { return "{" + name + "}" })
}

func unchanged(text string) string { return text }

// Join returns the word with what the functions return for each of its texts, and for the name of each place.
func (p Pattern) Join(text, place func(string) string) string {
	word := text(p.texts[0])
	for i, name := range p.names {
		word += place(name) + text(p.texts[i+1])
	}
	return word
}

// Fill returns the word for an item.
func (p Pattern) Fill(v Values) string { return p.Join(unchanged, v.Of) }

// FillWith is like Fill, but passes each value through convert.
func (p Pattern) FillWith(v Values, convert func(string) string) string {
	return p.Join(unchanged, func(name string) string { return convert(v.Of(name)) })
}
