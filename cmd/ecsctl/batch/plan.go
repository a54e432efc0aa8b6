package batch

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"path"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"ecs/cmd/ecsctl/batch/pattern"
	"ecs/cmd/ecsctl/batch/table"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/run"
	"ecs/internal/task"
	"ecs/proto/api"
)

// plan is the command line of batch run, divided into what all items share and what each one fills in.
type plan struct {
	*input
	placeholder string            // for the line, in the command
	command     []pattern.Pattern // all its words
	common      int               // how many of them come before the first that varies
	appends     bool              // the line is the last word, although the command has no place for it
	env         []pattern.Pattern // the NAME=value that vary
	secrets     []pattern.Pattern // the same for --secret-env
	files       *itemFiles        // nil unless the items have files of their own
	doubts      doubts
}

// newPlan reads the input, and leaves in the template only what all items share.
func newPlan(ctx context.Context, e *cli.Env, from *source, template *run.Template, how *printing, command []string) (*plan, error) {
	words := slices.Concat(command, template.Variables(), template.Files(), how.outputs.Locals())
	in, err := from.read(ctx, e, pattern.Names(words...), pattern.Names(template.Secrets()...), how.csv)
	if err != nil {
		return nil, err
	}
	p := &plan{input: in, placeholder: from.placeholder, doubts: from.doubts}
	if in.isTable && in.columns == nil { // an empty file has no columns with which the names could be compared
		in.used = pattern.Names(words...)
	}
	if !in.isTable {
		err = p.checkLiteralBraces(template.Files(), how.copier.folders.DropColumns())
	}
	if err == nil {
		err = p.divide(template, command)
	}
	if err == nil {
		var shared []string
		shared, err = p.divideSecrets(e, template.Secrets())
		template.ShareSecrets(shared)
	}
	if err == nil && in.columns != nil {
		err = cmp.Or(p.checkColumns(from.flags, how), p.checkStrayBraces(from.flags))
	}
	if err != nil && in.isTable && len(in.used) == 0 {
		err = fmt.Errorf("%w\n(a table needs a header with the columns' names: if it was not recognized, use --header-line or --separator)", err)
	}
	if err != nil {
		return nil, cli.Exit(cli.ExitUsage, err)
	}
	return p, nil
}

// parse returns the pattern of a word. Unless the input is a table, the placeholder stands for the line.
func (in *input) parse(word, placeholder string) (pattern.Pattern, error) {
	if in.isTable {
		return pattern.ForCells(word, in.used, in.columns)
	}
	return pattern.ForLine(word, placeholder), nil
}

func (p *plan) divide(template *run.Template, command []string) error {
	for _, word := range command {
		parsed, err := p.parse(word, p.placeholder)
		if err != nil {
			return err
		}
		p.command = append(p.command, parsed)
	}
	variables, err := p.divideVariables(template.Variables())
	if err != nil {
		return err
	}
	var files []string
	if p.files, files, err = divideFiles(p.input, template.Files(), template.FollowsLinks()); err != nil {
		return err
	}
	template.Share(variables, files)
	if p.common = slices.IndexFunc(p.command, pattern.Pattern.Varies); p.common < 0 {
		p.common, p.appends = len(command), !p.isTable && (p.files == nil || p.placeholder == "")
	}
	if p.appends {
		p.command = append(p.command, pattern.ForLine("{}", "{}"))
	}
	return nil
}

// divideVariables returns those values of --env that all items share. The line has no place in them,
// because -e OPTIONS={} means an empty object of JSON.
func (p *plan) divideVariables(all []string) (shared []string, err error) {
	for _, variable := range all {
		name, _, _ := strings.Cut(variable, "=")
		parsed, err := p.parse(variable, "")
		if err != nil {
			return nil, fmt.Errorf("--env %s: %w", name, err)
		}
		// The last value of a name wins, but the cluster would prefer an item's own.
		p.env = slices.DeleteFunc(p.env, func(earlier pattern.Pattern) bool { return strings.HasPrefix(earlier.Prefix(), name+"=") })
		switch {
		case !parsed.Varies():
			shared = append(shared, parsed.Prefix())
		case !strings.Contains(parsed.Prefix(), "="):
			return nil, fmt.Errorf("--env %s: a cell can be the value of a variable, but not its name: write NAME={column}", name)
		default:
			p.env = append(p.env, parsed)
		}
	}
	return shared, nil
}

// checkColumns refuses a column where no cell replaces it, and a table of which no cell is used.
func (p *plan) checkColumns(flags *pflag.FlagSet, how *printing) error {
	for _, name := range how.copier.folders.Names() {
		if !slices.Contains(p.used, name) {
			return fmt.Errorf("--output: there is no column {%s}: the columns are %s", name, pattern.List(p.columns))
		}
	}
	fixed := [][2]string{{"the image", flags.Arg(0)}, {"the PATH of --output", strings.Join(how.outputs.Paths, " ")}}
	flags.Visit(func(f *pflag.Flag) {
		if !slices.Contains([]string{"env", "secret-env", "file", "output", "table"}, f.Name) {
			fixed = append(fixed, [2]string{"--" + f.Name, f.Value.String()})
		}
	})
	for _, f := range fixed {
		for _, name := range pattern.Names(f[1]) {
			if table.Match(p.columns, name) != nil {
				return fmt.Errorf("%s is the same for all items: {%s} can stand only in the command, --env, --secret-env, --file and the LOCAL of --output", f[0], name)
			}
		}
	}
	if len(p.used) == 0 {
		return fmt.Errorf("nothing uses the table: write a column into the command, --env, --secret-env or --file; the columns are %s", pattern.List(p.columns))
	}
	return nil
}

func fill(words []pattern.Pattern, v pattern.Values) (filled []string) {
	for _, word := range words {
		filled = append(filled, word.Fill(v))
	}
	return filled
}

// commonCommand returns the beginning of the command, which all items share.
func (p *plan) commonCommand() []string { return fill(p.command[:p.common], pattern.Values{}) }

// itemPattern describes what item returns. It has no secrets, whose patterns may be secret too.
func (p *plan) itemPattern() (described api.ItemPattern) {
	for _, word := range p.command[p.common:] {
		described.Args = append(described.Args, word.String())
	}
	for _, variable := range p.env {
		described.Env = append(described.Env, variable.String())
	}
	return described
}

// item returns the item for a record, without its name and cells.
func (p *plan) item(r record) api.BatchItem {
	return api.BatchItem{Args: fill(p.command[p.common:], r.Values), Env: fill(p.env, r.Values), SecretEnv: p.secretsOf(r)}
}

// labelledItem is like item, but describes the input as well. An item runs without its name and cells too, so they
// are left out if they do not fit, unless --csv has asked for them.
func (p *plan) labelledItem(r record) api.BatchItem {
	item := p.item(r)
	if item.Cells = r.ByColumn(); !slices.Equal(item.Args, []string{r.Line}) {
		item.Name = r.Line
	}
	if item.Line, item.Row = r.number, r.stored; p.stored != nil {
		return item
	}
	// Encoding is slow, and only a large item needs it: JSON has at most six bytes for each byte or end of a text.
	size := len(r.Line)
	for _, text := range slices.Concat(item.Args, item.Env, item.SecretEnv, r.Columns, r.Cells) {
		size += len(text) + 1
	}
	if size > api.MaxBodyV2/8 && encodedSize(item) > api.MaxBodyV2 {
		item.Name, item.Cells = "", nil
	}
	return item
}

// header returns the columns that the batch stores. Without --csv, the results know the used ones, if there are results.
func (p *plan) header() []string {
	switch {
	case p.stored != nil:
		return p.stored.names
	case p.count() == 0:
		return slices.Sorted(slices.Values(p.used[:p.shown]))
	}
	return nil
}

// items makes each item only when it is needed, because all of them would take much more memory than their records.
func (p *plan) items(item func(record) api.BatchItem) iter.Seq[api.BatchItem] {
	return func(yield func(api.BatchItem) bool) {
		for _, r := range p.records {
			if !yield(item(r)) {
				return
			}
		}
	}
}

// checkSizes checks the sizes of the items, which the cluster would do only after the upload.
func (p *plan) checkSizes() error {
	total := 0
	for _, r := range p.records {
		item := p.item(r)
		size := encodedSize(item)
		withRow := size
		if p.stored != nil {
			withRow = encodedSize(p.labelledItem(r))
		}
		switch total += withRow; {
		case size > api.MaxBodyV2:
			return fmt.Errorf("%s: its arguments and variables are longer than the 256 KiB that an item can have in JSON: send large data with --file", r)
		case slices.ContainsFunc(item.Args, func(word string) bool { return len(word) > task.MaxArgBytes }):
			return fmt.Errorf("%s makes an argument longer than the 128 KiB that it can have: send large data with --file", r)
		case slices.ContainsFunc(item.SecretEnv, func(variable string) bool { return len(variable) > task.MaxArgBytes }):
			return fmt.Errorf("%s makes a variable of --secret-env longer than the 128 KiB that it can have", r)
		case withRow > api.MaxBodyV2:
			return fmt.Errorf("%s is longer than the 256 KiB that an item can have together with what --csv stores: remove large columns, or use --json", r)
		case total > api.MaxBatchBody:
			return fmt.Errorf("%s is beyond the 1 GiB that a batch can have: split the input, or move the first placeholder towards the end of the command, because each item repeats the words after it", r)
		}
	}
	return nil
}

// encodedSize returns the size of an item's line in a request, or a little more.
func encodedSize(item api.BatchItem) int {
	encoded, _ := json.Marshal(item) // it can't fail for this type
	return len(encoded) + 1
}

// submit submits the items. If the cluster takes them only that way, it leaves out their pattern, their line numbers,
// and then their names and cells too. It never leaves out what --csv prints.
func (p *plan) submit(ctx context.Context, client *api.Client, request api.BatchRequest, key string) (*api.Batch, error) {
	unnumbered := func(r record) api.BatchItem {
		item := p.labelledItem(r)
		item.Line = 0
		return item
	}
	request.ItemPattern = p.itemPattern()
	b, err := client.StreamBatch(ctx, request, p.items(p.labelledItem), key)
	if isTooOldFor(err, "item_pattern") {
		request.ItemPattern = api.ItemPattern{}
		b, err = client.StreamBatch(ctx, request, p.items(p.labelledItem), key)
	}
	if isTooOldFor(err, "line") {
		b, err = client.StreamBatch(ctx, request, p.items(unnumbered), key)
	}
	if mayBeForLabels(err) && p.stored == nil {
		b, err = client.StreamBatch(ctx, request, p.items(p.item), key)
	}
	return b, p.explain(err)
}

// mayBeForLabels reports whether a batch was refused by a release that knows no names and cells, or for its size.
func mayBeForLabels(err error) bool {
	refusal, ok := errors.AsType[*api.Problem](err)
	return ok && (refusal.Code == api.CodeTooLarge || slices.ContainsFunc(refusal.Errors, func(f api.Fault) bool {
		return strings.HasPrefix(f.Pointer, "/items/") && (strings.HasSuffix(f.Pointer, "/name") || strings.HasSuffix(f.Pointer, "/cells"))
	}))
}

// isTooOldFor reports whether a cluster has refused a request because it does not know one of these members, or may not
// use them before its upgrade is finalized.
func isTooOldFor(err error, members ...string) bool {
	refusal, ok := errors.AsType[*api.Problem](err)
	return ok && (refusal.Code == api.CodeUpgrade || slices.ContainsFunc(refusal.Errors, func(f api.Fault) bool {
		return cli.IsUnknownMember(f) && slices.Contains(members, path.Base(f.Pointer))
	}))
}

// explain rewrites the cluster's refusal of a batch so that it names flags and lines of the input.
func (p *plan) explain(err error) error {
	refusal, ok := errors.AsType[*api.Problem](err)
	if !ok {
		return err
	}
	if refusal.Code == api.CodeKeyConflict {
		return fmt.Errorf("%w\n(--key continues a batch only with the same input, command, flags and files: use another key for a new batch)", err)
	}
	for _, f := range refusal.Errors {
		if strings.HasPrefix(f.Pointer, "/items/") && strings.HasSuffix(f.Pointer, "/secret_env") && cli.IsUnknownMember(f) {
			return errors.New("--secret-env: the cluster is too old for secrets that differ between the items, and has to be upgraded")
		}
		if slices.Contains([]string{"/name", "/columns", "/allow_empty"}, f.Pointer) && cli.IsUnknownMember(f) {
			return errors.New("the cluster is too old for --csv and --name: upgrade it, or use --json and the batch's id")
		}
		var index int
		if _, err := fmt.Sscanf(f.Pointer, "/items/%d", &index); err == nil && index >= 0 && index < p.count() {
			return fmt.Errorf("%s: %s", p.record(index), f.Detail)
		}
		if f.Pointer == "/item_files" {
			return errors.New("--file: files for each item need a cluster of this release that has an object store: ask an operator for that, or send the whole directory to all items")
		}
	}
	return run.ByFlags(err)
}
