package batch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/batch/pattern"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/pack"
	"ecs/cmd/ecsctl/run"
	"ecs/proto/api"
)

func runCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "run [flags] IMAGE [COMMAND [ARGUMENT...]]",
		Short: "Run a command once for each line of a file or row of a table, and print the output in that order",
		Long: `Run a command in a new container for each line of the input. The line becomes the last
argument, or replaces {} wherever that stands in the command. Lines that a known
interpreter would run as code are refused. Use an argument: sh -c 'wget -O- "$1"' sh {}

The input may have up to a million lines, in UTF-8 or in UTF-16 with a byte-order mark.
Lines may end with LF, CRLF or CR. Those with only white space are left out, and all
others are used as they are. Nothing runs until the whole input was read.

With --table, each row of a CSV, TSV or JSON Lines file is an item, and {column} stands for
its cell in the command, --env, --file and --output. Other braces, as in ${HOME}, stay as
they are. Write {{name}} to pass {name} to the program.

--secret-env PASSWORD={password} gives each item the cell of its row as a secret. The cell
is stored encrypted and appears in no result, unless the program prints it. In this flag,
only the name of a column in single braces is replaced, and all other braces stay.

--file {}:/in sends the file or directory that a line names only to its item, which needs
an object store. The line is then not appended to the command. --output /out:results/{}
names each item's results after its line.

The items' stdout and stderr are printed in the order of the input. Output that has to wait
for an earlier item is kept in temporary files. The command ends with a list of the
items that failed. Its status is 0 only if every item succeeded and all output and
files have arrived.

Ctrl-C or closing the terminal cancels the batch, and a second Ctrl-C exits without
waiting for its end. If this command is killed or loses the cluster, the batch continues.
To follow it again, repeat a command that had --key, or use ecsctl batch results.

With --name prices, the other batch commands take prices for the newest run of that name.
An empty input is a run too. With --schedule, the cluster stores the batch with its input,
and runs it at those times; see ecsctl schedules.

The flags for limits, retries and time apply to each item, as in ecsctl run.`,
		Example: `  ecsctl batch run --input urls.txt --network egress --parallel 20 curlimages/curl:8.9.1 curl -fsS
  seq 1000 | ecsctl batch run --json --file ./job.py:/job.py python:3.13-slim python /job.py --seed {}
  ecsctl batch run --input days.txt --key report-7 --output /out:./reports my/report:7
  ecsctl batch run --name prices --table shops.csv --csv my/crawler:3 crawl {url} >prices.csv
  ecsctl batch run --name prices --schedule '0 3 * * *' --table shops.csv --csv my/crawler:3 crawl {url}
  ecsctl batch run --table cities.csv --dry-run my/report:7 report --city {name} --year {year}
  find scans -name '*.png' -print0 | ecsctl batch run -0 --file {}:/in.png --output /out:text/{} my/ocr:2`,
		Args: cli.AtLeastOne("an image"),
	}
	flags := c.Flags()
	r := &runner{Env: e, template: run.NewTemplate(flags), how: declarePrinting(flags), pace: declarePace(flags), source: declareSource(flags)}
	r.how.declareCSV("; stores all columns of --table in the cluster, also with --detach, except those that only --secret-env uses")
	flags.Lookup("parallel").Usage += " (default: as many as the cluster has capacity for, up to 10000)"
	flags.BoolVar(&r.dryRun, "dry-run", false, "check the input and the files, and print each item's command instead of running it; needs no cluster")
	run.GroupFlags(c,
		run.FlagGroup{Title: "Common Flags", Names: "input table name parallel rate env secret secret-env file output network allow-host memory cpus timeout detach dry-run"},
		run.FlagGroup{Title: "Input Flags", Names: "null placeholder separator header-line as-is"},
		run.FlagGroup{Title: "Printing Flags", Names: "csv fields exact-cells reasons bom json tag unordered progress replace-results keep-results"})
	c.PreRunE = func(*cobra.Command, []string) error {
		if err := r.template.Schedule().Check(); err != nil {
			return cli.Exit(cli.ExitUsage, err)
		}
		if err := r.pace.check(flags); err != nil {
			return err
		}
		if err := r.source.check(e.Stdin); err != nil {
			return err
		}
		r.how.copies = r.template.Outputs()
		return r.how.check(r.template.Detach())
	}
	withCluster := cli.Call(e, c, r.run).RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		run.WarnOfLateFlag(e.Console, flags)
		if r.dryRun {
			return r.run(c.Context(), nil, args)
		}
		return withCluster(c, args)
	}
	return c
}

// runner is the flags of batch run.
type runner struct {
	*cli.Env
	template *run.Template
	how      *printing
	pace     *pace
	source   *source
	dryRun   bool
}

// run checks all that can be checked on this machine, and then starts the batch. client is nil for a dry run.
func (r *runner) run(ctx context.Context, client *api.Client, args []string) error {
	p, err := newPlan(ctx, r.Env, r.source, r.template, r.how, args[1:])
	if err != nil {
		return err
	}
	request, err := r.template.Request(ctx, r.Env, client, append([]string{args[0]}, p.commonCommand()...))
	if err != nil {
		return err
	}
	request.Parallel, request.Rate, request.Halt = r.pace.parallel, r.pace.rate, r.pace.halt
	request.Columns = p.header()
	r.how.copier.folders.Inputs = r.localInputs(p)
	if p.count() == 0 {
		return r.runNothing(ctx, client, p, request, args)
	}
	if err := cmp.Or(p.checkScripts(r.Console, &request.Task), p.checkPlaceholders(&request.Task)); err != nil {
		return cli.Exit(cli.ExitUsage, err)
	}
	if err := p.checkSizes(); err != nil {
		return err
	}
	if err := r.how.copier.checkInput(p.input); err != nil {
		return err
	}
	key := r.template.Key()
	if p.files != nil {
		if err := p.files.addTo(ctx, r.Env, &request, key != "" && !r.dryRun); err != nil {
			return err
		}
	}
	if err := r.how.copier.checkNewBatch(ctx, client, key); err != nil {
		return err
	}
	if r.dryRun {
		return p.printPreviews(r.Stdout, &request.Task, r.how)
	}
	if r.template.Schedule().Given() {
		return r.schedule(ctx, client, p, request)
	}
	return start(ctx, r.Env, client, r.how, r.template.Detach(), key, uploads{r.template.LaterFiles(), p.files}, func(ctx context.Context) (*api.Batch, error) {
		b, err := p.submit(ctx, client, request, key)
		if err == nil && request.Columns != nil && !slices.Equal(b.Columns, request.Columns) {
			return nil, fmt.Errorf("--key names batch %s, which has not stored the columns of this table: use another key", b.ID)
		}
		return b, err
	})
}

// localInputs yields the files and directories that the batch reads, and whether each is sent after the submission.
func (r *runner) localInputs(p *plan) iter.Seq2[string, bool] {
	return func(yield func(string, bool) bool) {
		for _, name := range slices.Concat(r.source.inputs, r.source.tables) {
			if name == "-" {
				name = "/dev/stdin" // on Linux, a link to the file
			}
			if !yield(name, false) {
				return
			}
		}
		for _, value := range r.template.Files() {
			if shared, err := pack.Parse(value); err == nil && !yield(shared.Src, r.template.LaterFiles() != nil) {
				return
			}
		}
		if p.files == nil {
			return
		}
		for _, item := range p.records {
			for _, flag := range p.files.flags {
				if !yield(flag.fill(item.Values).Src, true) {
					return
				}
			}
		}
	}
}

// runNothing records a run without items, so that nobody takes the previous run for the newest.
func (r *runner) runNothing(ctx context.Context, client *api.Client, p *plan, request api.BatchRequest, args []string) error {
	// A program may have a flag --table of its own, so that counts only beside a {column}.
	hasColumn := strings.Join(pattern.Names(args...), "") != ""
	namesAFile := func(word string) bool {
		return strings.HasPrefix(word, "--input") || hasColumn && strings.HasPrefix(word, "--table")
	}
	if len(r.source.tables) == 0 && slices.ContainsFunc(args, namesAFile) {
		return cli.Usagef("the input has no items: write --input FILE or --table FILE before the image, because everything after it is the command")
	}
	if err := r.how.copier.checkNewBatch(ctx, client, ""); err != nil {
		return err
	}
	if !r.dryRun {
		if r.template.Schedule().Given() {
			return r.schedule(ctx, client, p, request)
		}
		request.AllowEmpty = true
		// There is nothing to continue, so --key stays free for a command that has items.
		err := start(ctx, r.Env, client, r.how, r.template.Detach(), "", uploads{}, func(ctx context.Context) (*api.Batch, error) {
			return client.SubmitBatch(ctx, request, nil, "")
		})
		if request.Name != "" || r.how.csv || !isTooOldFor(err, "allow_empty") {
			return p.explain(err)
		}
		if r.template.Detach() {
			return errors.New("the input has no items, so there is no batch whose id could be printed")
		}
	}
	r.Say("the input has no items, so nothing was run")
	return nil
}
