package tasks

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"text/template"
	"unicode"
	"unicode/utf16"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/lazy"
	"ecs/proto/api"
)

const formatUsage = "print each task in `FORMAT`: json, a Go template such as '{{.ID}} {{.State}}', or 'table TEMPLATE' for columns"

var (
	// escapes matches \t and \n. It also matches whole actions, so that escapes inside them are left alone.
	escapes = lazy.Regexp(`(?s)\{\{.*?\}\}|\\[tn]`)
	// columnName matches the field or label that an action ends with.
	columnName = lazy.Regexp(`\.Label +"([^"]*)"|\.(\w+)[^.]*$`)
	// fieldName matches the name of a field or label.
	fieldName = lazy.Regexp(`\.([\pL\p{Nd}_]+)`)
	// stateMember and stateJSON match the uses of .State as the object of docker inspect.
	stateMember = lazy.Regexp(`\.State\.|(with|range|=) *\$?\.State\b`)
	stateJSON   = lazy.Regexp(`json +\$?\.State\b|\.State *\| *json`)
)

// taskFormat prints tasks as --format says.
type taskFormat struct {
	// Templates can't tell a missing label from a misspelt field. So check runs first, on a task
	// with every optional part, and fails for unknown names. Then row prints missing values as empty.
	check, row *template.Template
	view       taskView
	header     string // of a table
}

// parseFormat parses the format of ps or, with inspect, of inspect.
func parseFormat(text string, inspect bool) (*taskFormat, error) {
	if text == "json" {
		text = "{{json .Task}}"
	}
	if !strings.Contains(text, "{{") {
		return nil, cli.Usagef("--format %s: want json, or a template such as '{{.ID}} {{.State}}'", text)
	}
	text, table := strings.CutPrefix(text, "table ")
	if table {
		text = strings.TrimLeft(text, " ")
	}
	text = escapes().ReplaceAllStringFunc(text, func(found string) string {
		return cmp.Or(map[string]string{`\t`: "\t", `\n`: "\n"}[found], found)
	})
	row, err := template.New("format").Option("missingkey=zero").Funcs(template.FuncMap{
		"json": oneLineJSON, "join": strings.Join, "split": strings.Split, "lower": strings.ToLower, "upper": strings.ToUpper,
	}).Parse(text)
	if err != nil {
		return nil, cli.Usagef("--format: %w", err)
	}
	check, err := row.Clone()
	if err != nil {
		return nil, err
	}
	f := &taskFormat{row: row, check: check.Option("missingkey=error")}
	f.view.stateObject = stateMember().MatchString(text) || inspect && stateJSON().MatchString(text)
	for _, m := range fieldName().FindAllStringSubmatch(text, -1) {
		f.view.names = append(f.view.names, m[1])
	}
	if table {
		f.header = escapes().ReplaceAllStringFunc(text, func(action string) string {
			if m := columnName().FindStringSubmatch(action); m != nil {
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
			return cli.Usagef("--format: %w (`ecsctl inspect ID` shows the fields of a task)", err)
		}
		lines.WriteString(cli.Printable(line) + "\n")
	}
	if f.header == "" {
		_, err := lines.WriteTo(w)
		return err
	}
	columns := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintf(columns, "%s\n%s", f.header, &lines)
	return columns.Flush()
}

// line executes the template for a task.
func (f *taskFormat) line(t *api.Task) (string, error) {
	complete := f.view
	complete.complete = true
	if err := f.check.Execute(io.Discard, complete.of(*t)); err != nil {
		return "", err
	}
	var line strings.Builder
	err := f.row.Execute(&line, f.view.of(*t))
	return line.String(), err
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
