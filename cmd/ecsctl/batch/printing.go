package batch

import (
	"slices"
	"strconv"
	"strings"

	"al.essio.dev/pkg/shellescape"
	"github.com/spf13/pflag"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/extract"
	"ecs/cmd/ecsctl/internal/results"
	"ecs/internal/resultcsv"
	"ecs/proto/api"
)

// printing is the flags that say how the results of a batch are printed and copied.
type printing struct {
	json, unordered, failed, progress bool
	csv                               bool
	table                             resultcsv.Options
	tag, retries                      bool
	skip                              int
	copies                            []string         // the values of --output
	outputs                           *results.Outputs // parsed from copies
	copier                            *copier
	replace, keep                     bool // what happens to the results of other runs
	flags                             *pflag.FlagSet
}

func declarePrinting(flags *pflag.FlagSet) *printing {
	p := &printing{flags: flags}
	flags.BoolVar(&p.json, "json", false, "print a line of JSON for each item, with its arguments, outcome and output")
	flags.BoolVar(&p.tag, "tag", false, "begin each line of output with the item's input and a tab")
	flags.BoolVar(&p.unordered, "unordered", false, "print each item when it ends, instead of in the order of the input")
	flags.BoolVar(&p.progress, "progress", false, "show the progress on stderr (default: if stderr is a terminal and stdout is not a pipe)")
	flags.BoolVar(&p.replace, "replace-results", false, "delete the results that other runs have left in the folders of --output; your other files stay")
	flags.BoolVar(&p.keep, "keep-results", false, "copy into the folders of --output although they have results of other runs, and overwrite files of the same name")
	return p
}

// declareCSV declares the flags for a table. A retry has none, because it prints only some of the items.
func (p *printing) declareCSV(more string) {
	p.flags.BoolVar(&p.csv, "csv", false, "print a table with each item's input, outcome, exit_code and stdout after all retries"+more)
	p.flags.StringSliceVar(&p.table.Fields, "fields", nil,
		"with --csv, add a column for each of these `NAMES` of the JSON object that an item prints, as in price,title")
	p.flags.BoolVar(&p.table.Exact, "exact-cells", false,
		"with --csv, change no cell, even if a spreadsheet would take it for a formula; use it for programs")
	p.flags.BoolVar(&p.table.Reasons, "reasons", false, "with --csv, add a column that says why an item has failed")
	p.flags.BoolVar(&p.table.BOM, "bom", false, "with --csv, begin with a byte-order mark, so that Excel reads UTF-8")
}

// tableSwitches returns those flags of a table that have no value and are set.
func (p *printing) tableSwitches() (words []string) {
	for _, name := range []string{"exact-cells", "reasons", "bom"} {
		if f := p.flags.Lookup(name); f != nil && f.Value.String() == "true" {
			words = append(words, "--"+name)
		}
	}
	return words
}

// declareCopies declares --output for a command whose batch has its outputs already.
func (p *printing) declareCopies(flags *pflag.FlagSet) {
	flags.StringArrayVar(&p.copies, "output", nil, "copy what the batch keeps at a path, `PATH:LOCAL`, into LOCAL/000000 for the first item, and so on, or to the item's name if LOCAL has {} or {column}")
}

// check refuses values that make no sense, and parses the outputs.
func (p *printing) check(detach bool) (err error) {
	p.outputs, err = results.ParseOutputs(p.copies)
	p.copier = newCopier(p.outputs, p.replace, p.keep)
	p.retries = p.retries || p.csv
	for i, name := range p.table.Fields {
		p.table.Fields[i] = strings.TrimSpace(name)
	}
	switch {
	case err != nil:
		return cli.Exit(cli.ExitUsage, err)
	case p.tag && p.json:
		return cli.Usagef("--tag can't be used with --json, whose lines name their items already")
	case p.csv && (p.json || p.tag):
		return cli.Usagef("--csv can't be used with --json or --tag: choose one format")
	case p.flags.Changed("fields") && (!p.csv || len(p.table.Fields) == 0 || slices.Contains(p.table.Fields, "")):
		return cli.Usagef("--fields needs --csv and the names of the fields, as in --csv --fields price,title")
	case len(p.tableSwitches()) > 0 && !p.csv:
		return cli.Usagef("%s needs --csv", p.tableSwitches()[0])
	case len(p.tableSwitches()) > 0 && detach:
		return cli.Usagef("--detach prints only the batch's id: give %s to `ecsctl batch results --csv` later",
			p.tableSwitches()[0])
	case p.replace && p.keep:
		return cli.Usagef("--replace-results can't be used with --keep-results: choose one")
	case (p.replace || p.keep) && !p.outputs.Copies():
		return cli.Usagef("--replace-results and --keep-results need --output PATH:LOCAL")
	case p.skip < 0:
		return cli.Usagef("--skip must not be negative")
	case p.outputs.WantsStdout():
		return cli.Usagef("--output PATH:- is not possible in a batch, because each item has a tar of its own: name a directory instead of -")
	case detach && p.outputs.Copies():
		return cli.Usagef("--output PATH:LOCAL copies when an item has ended, so it can't be used with --detach: leave out LOCAL, and use `ecsctl batch results --output PATH:LOCAL` later")
	case detach && (p.json || p.tag || p.unordered || p.table.Fields != nil):
		return cli.Usagef("--detach prints only the batch's id: give --json, --fields, --tag and --unordered to `ecsctl batch results` later")
	}
	return nil
}

// checkKept refuses to copy what the items of an existing batch do not keep.
func (p *printing) checkKept(b *api.Batch) error {
	if len(p.copies) > 0 && !p.outputs.Copies() {
		return cli.Usagef("--output needs a local directory here: write PATH:LOCAL")
	}
	for _, path := range p.outputs.Paths {
		if !slices.ContainsFunc(b.Spec.Outputs, func(kept string) bool { return extract.Within(path, kept) || extract.Within(kept, path) }) {
			return cli.Usagef("batch %s does not keep %s: its items keep only the paths that `ecsctl batch run --output` has named", b.ID, path)
		}
	}
	return nil
}

// ordered reports whether items are printed in the order of the input.
func (p *printing) ordered() bool { return !p.unordered && !p.failed }

// tagOf returns what stands before each line of an item. Tabs and line breaks in its name are escaped like other
// control characters, so that the tag is always one column.
func (p *printing) tagOf(it *item) []byte {
	if !p.tag {
		return nil
	}
	return []byte(cli.Cell(it.name()) + "\t")
}

// retryCommand returns the command that repeats the unsuccessful items and prints them in the same way.
func (p *printing) retryCommand(id string, changes ...string) string {
	return p.command("retry", id, append(p.words(), changes...)...)
}

// failedCommand returns the command that prints the items that did not succeed.
func (p *printing) failedCommand(id string, more ...string) string {
	if p.retries {
		more = append(more, "--retries")
	}
	return p.command("results", id, append([]string{"--failed"}, more...)...)
}

// resultsCommand returns the command that continues after some items were printed.
func (p *printing) resultsCommand(id string, printed int) string {
	more := p.words()
	if p.failed {
		more = append(more, "--failed")
	}
	for _, name := range p.table.Fields {
		if strings.ContainsAny(name, `,"`) { // the flag's value is a line of CSV
			name = `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
		}
		more = append(more, "--fields", name)
	}
	if p.csv {
		more = append(more, "--csv")
		more = append(more, p.tableSwitches()...)
	} else if p.retries {
		more = append(more, "--retries")
	}
	if printed > 0 {
		more = append(more, "--skip", strconv.Itoa(printed))
	}
	return p.command("results", id, more...)
}

// words returns the flags that make another command print and copy in the same way.
func (p *printing) words() (words []string) {
	if p.json {
		words = append(words, "--json")
	}
	if p.tag {
		words = append(words, "--tag")
	}
	if p.unordered {
		words = append(words, "--unordered")
	}
	for _, value := range p.copies {
		if strings.Contains(value, ":") {
			words = append(words, "--output", value)
		}
	}
	if p.replace {
		words = append(words, "--replace-results")
	}
	if p.keep {
		words = append(words, "--keep-results")
	}
	return words
}

// command returns a subcommand of batch for the same cluster.
func (p *printing) command(name, id string, more ...string) string {
	words := []string{"ecsctl", "batch", name}
	for _, flag := range []string{"context", "endpoint", "ca-cert"} {
		if p.flags.Changed(flag) {
			words = append(words, "--"+flag, p.flags.Lookup(flag).Value.String())
		}
	}
	return cli.Cell(shellescape.QuoteCommand(append(append(words, more...), id)))
}
