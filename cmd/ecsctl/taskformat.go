package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strings"
	"text/tabwriter"
	"text/template"
	"unicode"
	"unicode/utf16"

	"ecs/proto/api"
)

const formatUsage = "print each task in `FORMAT`: json, a Go template such as '{{.ID}} {{.State}}', or 'table TEMPLATE' for columns"

var (
	// escapes matches \t and \n, and the actions of a template, in which they stay as they are.
	escapes = regexp.MustCompile(`(?s)\{\{.*?\}\}|\\[tn]`)
	// columnName matches the field or label that an action ends with.
	columnName = regexp.MustCompile(`\.Label +"([^"]*)"|\.(\w+)[^.]*$`)
)

// taskFormat prints tasks as --format says.
type taskFormat struct {
	row    *template.Template
	header string // of a table
}

func parseFormat(text string) (*taskFormat, error) {
	if text == "json" {
		text = "{{json .Task}}"
	}
	if !strings.Contains(text, "{{") {
		return nil, usage("--format %s: want json, or a template such as '{{.ID}} {{.State}}'", text)
	}
	text, table := strings.CutPrefix(text, "table ")
	if table {
		text = strings.TrimLeft(text, " ")
	}
	text = escapes.ReplaceAllStringFunc(text, func(found string) string {
		return cmp.Or(map[string]string{`\t`: "\t", `\n`: "\n"}[found], found)
	})
	row, err := template.New("format").Option("missingkey=error").Funcs(template.FuncMap{
		"json": oneLineJSON, "join": strings.Join, "split": strings.Split, "lower": strings.ToLower, "upper": strings.ToUpper,
	}).Parse(text)
	if err != nil {
		return nil, usage("--format: %w", err)
	}
	f := &taskFormat{row: row}
	if table {
		f.header = escapes.ReplaceAllStringFunc(text, func(action string) string {
			if m := columnName.FindStringSubmatch(action); m != nil {
				return strings.ToUpper(m[1] + m[2])
			}
			return ""
		})
	}
	return f, nil
}

// print prints a line for each task, or nothing if the template does not fit one of them.
func (f *taskFormat) print(w io.Writer, tasks []api.Task) error {
	var lines bytes.Buffer
	for i := range tasks {
		line, err := f.line(&tasks[i])
		if err != nil {
			return usage("--format: %w (`ecsctl inspect ID` shows the fields of a task)", err)
		}
		lines.WriteString(printable(line) + "\n")
	}
	if f.header == "" {
		_, err := lines.WriteTo(w)
		return err
	}
	columns := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintf(columns, "%s\n%s", f.header, &lines)
	return columns.Flush()
}

// line executes the template with the first view of the task that has all of its fields.
func (f *taskFormat) line(t *api.Task) (string, error) {
	var first error
	for _, view := range []func(*api.Task) any{psView, dockerView, jsonView} {
		var line strings.Builder
		err := f.row.Execute(&line, view(t))
		if err == nil {
			return line.String(), nil
		}
		first = cmp.Or(first, err)
	}
	return "", first
}

// oneLineJSON returns JSON in which all characters that a terminal might act on are escaped.
func oneLineJSON(v any) (string, error) {
	text, err := json.Marshal(v)
	var b strings.Builder
	for _, r := range string(text) {
		if unicode.IsPrint(r) {
			b.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	return b.String(), err
}
