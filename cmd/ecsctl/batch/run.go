package batch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/cmd/ecsctl/run"
	"ecs/proto/api"
)

func runCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "run [flags] IMAGE [COMMAND [ARGUMENT...]]",
		Short: "Run a command once for each line of a file, and print the output in the order of the lines",
		Long: `Run a command in a new container for each line of the input. The line becomes the last
argument, or replaces {} wherever that stands in the command. No shell reads it. To use
the line in a shell script, pass it as an argument: sh -c 'wget -O- "$1"' sh {}

The input may have up to a million lines, in UTF-8 or in UTF-16 with a byte-order mark.
Lines may end with LF, CRLF or CR. Those with only white space are left out, and all
others are used as they are. Nothing runs until the whole input was read.

The items' stdout and stderr are printed in the order of the input. Output that has to wait
for an earlier item is kept in temporary files. The command ends with a list of the
items that failed. Its status is 0 only if every item succeeded and all output and
files have arrived.

Ctrl-C or closing the terminal cancels the batch, and a second Ctrl-C exits without
waiting for its end. If this command is killed or loses the cluster, the batch continues.
To follow it again, repeat a command that had --key, or use ecsctl batch results.

The flags for limits, retries and time apply to each item, as in ecsctl run.`,
		Example: `  ecsctl batch run --input urls.txt --network egress --parallel 20 curlimages/curl:8.9.1 curl -fsS
  seq 1000 | ecsctl batch run --json --file ./job.py:/job.py python:3.13-slim python /job.py --seed {}
  ecsctl batch run --input days.txt --key report-7 --output /out:./reports my/report:7`,
		Args: cli.AtLeastOne("an image"),
	}
	flags := c.Flags()
	template := run.NewTemplate(flags)
	how := declarePrinting(flags)
	pace := declarePace(flags)
	input := flags.String("input", "", "`FILE` with a line for each item; - is stdin, which is the default if it is not a terminal")
	parallel := flags.Int("parallel", 0, "run at most `N` items at once (default: as many as the cluster has room for, up to 10000)")
	placeholder := flags.String("placeholder", "{}", "`TEXT` in the command that the line replaces; with \"\" the line is always the last argument")
	c.PreRunE = func(*cobra.Command, []string) error {
		switch {
		case flags.Changed("parallel") && (*parallel < 1 || *parallel > api.MaxBatchParallel):
			return cli.Usagef("--parallel must be from 1 to %d", api.MaxBatchParallel)
		case *input == "" && flags.Changed("input"):
			return cli.Usagef("--input is empty: name a file, or - for stdin")
		case *input == "" && isDevice(e.Stdin):
			return cli.Usagef("the items are missing: write --input FILE before the image, or send their lines through a pipe")
		case *input == "":
			*input = "-"
		}
		how.copies = template.Outputs()
		return how.check(template.Detach())
	}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		request, err := template.Request(ctx, e, client, args)
		if err != nil {
			return err
		}
		lines, err := readInput(ctx, *input, e.Stdin)
		switch {
		case err != nil:
			return err
		case len(lines) == 0 && slices.ContainsFunc(args, func(word string) bool { return strings.HasPrefix(word, "--input") }):
			return cli.Usagef("the input has no items: write --input FILE before the image, because everything after it is the command")
		case len(lines) == 0 && template.Detach():
			return errors.New("the input has no items, so there is no batch whose id could be printed")
		case len(lines) == 0:
			e.Say("the input has no items, so nothing was run")
			return nil
		}
		if at := slices.IndexFunc(lines, func(l line) bool { return l.text != strings.TrimSpace(l.text) }); at >= 0 {
			e.Say("warning: line %d begins or ends with white space, which stays in the argument, as it does for all lines", lines[at].number)
		}
		if warning := misplaced(&request.Task, *placeholder); warning != "" {
			e.Say("warning: %s", cli.Printable(warning))
		}
		var all []api.BatchItem
		if request.Task.Command, all, err = expand(request.Task.Command, *placeholder, lines); err != nil {
			return err
		}
		request.Parallel, request.Rate, request.Halt = *parallel, pace.rate, pace.halt
		return start(ctx, e, client, how, template.Detach(), template.Key(), template.LaterFiles(), func(ctx context.Context) (*api.Batch, error) {
			b, err := client.SubmitBatch(ctx, request, all, template.Key())
			return b, byLines(err, lines)
		})
	})
}

// isDevice reports whether stdin is a terminal or the null device, which is what cron and CI give a command.
func isDevice(stdin io.Reader) bool {
	file, ok := stdin.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&fs.ModeCharDevice != 0
}

// byLines rewrites the cluster's refusal of a batch so that it names flags and lines of the input.
func byLines(err error, lines []line) error {
	refusal, ok := errors.AsType[*api.Problem](err)
	if !ok {
		return err
	}
	if refusal.Code == api.CodeKeyConflict {
		return fmt.Errorf("%w\n(--key continues a batch only with the same input, command, flags and files: use another key for a new batch)", err)
	}
	for _, f := range refusal.Errors {
		var index int
		if _, err := fmt.Sscanf(f.Pointer, "/items/%d", &index); err == nil && index >= 0 && index < len(lines) {
			return fmt.Errorf("line %d of the input: %s", lines[index].number, f.Detail)
		}
	}
	return run.ByFlags(err)
}
