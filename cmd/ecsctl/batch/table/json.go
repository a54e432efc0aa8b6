package table

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ecs/internal/lazy"
)

// beginsAsJSON matches the beginning of an object, or of an array of objects, also below comments.
var beginsAsJSON = lazy.Regexp(`^(\s*(#|//).*[\r\n])*\s*(\[\s*)?\{\s*["'}]`)

// readJSON reads a row from each object. An object may have several lines, as jq prints it.
func readJSON(content string, o Options) (*Table, error) {
	t, known := new(Table), make(map[string]bool)
	for line, rest := 1, content; !isBlank(rest); {
		object := strings.TrimLeft(rest, " \t\n")
		line += strings.Count(rest[:len(rest)-len(object)], "\n")
		names, values, length, err := members(object)
		if err != nil {
			return nil, fmt.Errorf("line %d is not an object of JSON Lines: %w", line, withUsualCause(object, err))
		}
		for _, name := range names {
			if !known[name] {
				known[name], t.Columns = true, append(t.Columns, name)
			}
		}
		row, err := rowOf(line, names, values, o.Wanted)
		if err == nil && len(names) > 0 {
			err = t.add(row, o.MaxRows)
		}
		if err != nil {
			return nil, err
		}
		line, rest = line+strings.Count(object[:length], "\n"), object[length:]
	}
	t.Found = slices.DeleteFunc(slices.Clone(o.Wanted), func(name string) bool { return Match(t.Columns, name) == nil })
	if len(t.Found) == 0 {
		t.Rows = nil
	}
	for i, row := range t.Rows {
		for _, name := range t.Found {
			if row.Cells[slices.Index(o.Wanted, name)] == absent {
				return nil, fmt.Errorf("line %d lacks the field %q, which other lines have: add it, with null for an empty cell", row.Line, name)
			}
		}
		t.Rows[i].Cells = slices.DeleteFunc(row.Cells, func(cell string) bool { return cell == absent })
	}
	return t, nil
}

// members reads the object at the beginning of text. A map would hide a name that stands twice.
func members(text string) (names []string, values []json.RawMessage, length int, err error) {
	in := json.NewDecoder(strings.NewReader(text))
	if first, _ := in.Token(); first == json.Delim('[') {
		return nil, nil, 0, errors.New("it begins an array, which `jq -c '.[]'` turns into a line for each object")
	} else if first != json.Delim('{') {
		return nil, nil, 0, errors.New("each line must begin with { and end with }")
	}
	for in.More() {
		var value json.RawMessage
		name, err := in.Token()
		if err == nil {
			err = in.Decode(&value)
		}
		if err != nil {
			return nil, nil, 0, err
		}
		names, values = append(names, fmt.Sprint(name)), append(values, value)
	}
	if _, err := in.Token(); err != nil {
		return nil, nil, 0, errors.New("its closing brace is missing")
	}
	return names, values, int(in.InputOffset()), nil
}

// These match what programs and people often write although JSON forbids it. They skip strings.
var (
	notANumber    = lazy.Regexp(`^(?:[^"\n]|"(?:[^"\\]|\\.)*")*?[:,\[]\s*(-?Infinity|NaN)\b`)
	trailingComma = lazy.Regexp(`^(?:[^"\n]|"(?:[^"\\]|\\.)*")*?,\s*[}\]]`)
)

// withUsualCause replaces the decoder's error, which names only a character, if the line has a common mistake.
func withUsualCause(object string, err error) error {
	if _, ok := errors.AsType[*json.SyntaxError](err); !ok {
		return err
	}
	if found := notANumber().FindStringSubmatch(object); found != nil {
		return fmt.Errorf("it has the value %s, which JSON does not know: write null for an empty cell, or put it in quotes", found[1])
	}
	if trailingComma().MatchString(object) {
		return errors.New("it has a comma before a closing brace or bracket: remove that comma")
	}
	return err
}

// absent stands for a member that an object lacks. No cell has this text.
const absent = "\x00"

// rowOf returns a row with a cell, or absent, for each wanted name.
func rowOf(line int, names []string, values []json.RawMessage, wanted []string) (Row, error) {
	row := Row{line, make([]string, len(wanted))}
	for i, name := range wanted {
		switch at := Match(names, name); {
		case len(at) > 1:
			return row, fmt.Errorf("line %d has two fields with the name %q: rename one of them", line, name)
		case len(at) == 0:
			row.Cells[i] = absent
			continue
		default:
			row.Cells[i] = cellOf(values[at[0]])
		}
		if strings.Contains(row.Cells[i], "\x00") {
			return row, fmt.Errorf("line %d has a NUL character in %q, which a cell can't have: remove it", line, name)
		}
	}
	return row, nil
}

// cellOf returns the text of a string, "" for null, and any other value as the file spells it.
func cellOf(value json.RawMessage) (cell string) {
	if json.Unmarshal(value, &cell) == nil {
		return cell
	}
	var compact bytes.Buffer
	_ = json.Compact(&compact, value) // the decoder has checked it
	return compact.String()
}
