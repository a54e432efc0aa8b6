package run

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/pflag"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/pack"
	"ecs/proto/api"
)

// Template is the flags of run for a batch, where they describe what all its tasks have in common.
type Template struct {
	options options
	flags   *pflag.FlagSet
	later   *pack.Files
}

// inBatch has the help of the flags that mean something else in a batch. Those without help are refused.
var inBatch = map[string]string{
	"interactive": "", "tty": "", "exec": "", "idle": "", "idle-timeout": "", "on-deadline": "", "auto-resume": "", "paused-timeout": "",
	"save-every": "", "public-port": "", "port-host": "", "all-attempts": "",
	"detach":        "print the batch's id and exit",
	"key":           "idempotency `KEY`: a repeated command with it continues the same batch",
	"name":          "`NAME` that the other batch commands take for the newest run with it; your team shares its names",
	"label":         "`NAME=value` for finding the items' tasks",
	"secret-env":    "`NAME=value`, like --env, but stored encrypted and never shown; with {column} in the value, each item gets its own",
	"file":          "local file or directory for every item, `SRC:DST[:mode]`, sent once, up to 32MiB compressed, or 4GiB if the cluster has an object store; with {} or {column} in SRC, each item gets its own; mode is octal, by default that of SRC",
	"output":        "keep `PATH` when an item has ended; with PATH:LOCAL it is copied into LOCAL/000000 for the first item, and so on, or named after the item if LOCAL has {} or {column}",
	"max-output":    "keep up to `SIZE` of each output stream of an item, and its end (default 64MiB; more needs an object store)",
	"retention":     "`DURATION` for which the batch and its results are kept, counted from the batch's end (default 24h, or 7d with --schedule; at most 7d)",
	"total-timeout": "`DURATION` that an item may take, from when it becomes a task (default: no limit)",
}

// NewTemplate declares the flags of run.
func NewTemplate(flags *pflag.FlagSet) *Template {
	t := &Template{flags: flags}
	t.options.declare(flags)
	for name, usage := range inBatch {
		f := flags.Lookup(name)
		f.Usage, f.Hidden = usage, usage == ""
	}
	return t
}

// Detach returns the value of --detach.
func (t *Template) Detach() bool { return t.options.detach }

// Key returns the value of --key.
func (t *Template) Key() string { return t.options.key }

// Name returns the value of --name.
func (t *Template) Name() string { return t.options.name }

// Outputs returns the values of --output.
func (t *Template) Outputs() []string { return t.options.outputs }

// Variables returns the values of --env.
func (t *Template) Variables() []string { return t.options.request.Env }

// Secrets returns the values of --secret-env. A name alone has not got its value from the environment yet.
func (t *Template) Secrets() []string { return t.options.request.SecretEnv }

// ShareSecrets sets the secret variables of the batch as a whole. The caller leaves out those that differ between items.
func (t *Template) ShareSecrets(variables []string) { t.options.request.SecretEnv = variables }

// Files returns the values of --file.
func (t *Template) Files() []string { return t.options.files.values }

// FollowsLinks returns the value of --follow-links.
func (t *Template) FollowsLinks() bool { return t.options.files.followLinks }

// Share replaces the values of --env and --file with those that all items have in common.
func (t *Template) Share(variables, files []string) {
	t.options.request.Env, t.options.files.values = variables, files
}

// Request returns the request for the parsed flags and for args, which are an image and a command. If
// client is nil, it assumes a cluster with an object store.
func (t *Template) Request(ctx context.Context, e *cli.Env, client *api.Client, args []string) (api.BatchRequest, error) {
	o := t.options
	o.files.hasStore = func() (bool, error) { return true, nil }
	if client != nil {
		o.files.hasStore = askForStore(ctx, client)
	}
	o.name = ""      // it names the batch, and not each task
	o.detach = false // the request must not depend on it, so that a command with the same key can follow the batch
	if err := errors.Join(t.unsupported(), o.complete(args, t.flags.Changed), o.addVariables(e)); err != nil {
		return api.BatchRequest{}, cli.Exit(cli.ExitUsage, err)
	}
	if err := errors.Join(o.image.addTo(ctx, &o.request, e), o.files.addToBatch(&o.request)); err != nil {
		return api.BatchRequest{}, err
	}
	o.files.warn(e.Console)
	t.later = o.files.later
	r := api.BatchRequest{Name: t.Name(), Task: o.request, Webhook: o.request.Webhook}
	r.Task.Webhook = nil // it is called once for the batch, not for each item
	return r, nil
}

// LaterFiles returns the files that the batch of Request waits for, or nil if there are none.
func (t *Template) LaterFiles() *pack.Files { return t.later }

// unsupported refuses the flags that make sense only for a single task, and a name that a batch cannot have.
func (t *Template) unsupported() error {
	switch o := &t.options; {
	case o.request.OpenStdin:
		return errors.New("-i is not possible in a batch: name the file with the items' lines with --input, and send data for all items with --file")
	case o.request.TTY:
		return errors.New("-t is not possible in a batch, because its items run without this command: try one item with `ecsctl run -t`")
	case o.request.Exec || o.request.Idle:
		return errors.New("--exec and --idle are not possible in a batch: start a task that accepts commands with `ecsctl run`")
	case o.allAttempts:
		return errors.New("--all-attempts is not possible in a batch or a schedule: `ecsctl logs --all-attempts TASK` prints the attempts of an item")
	case t.flags.Changed("name"):
		if err := api.CheckName(o.name); err != nil {
			return fmt.Errorf("--name: %w", err)
		}
	}
	return nil
}

// addToBatch puts the tar of the files into the request of a batch, which stores it once for all items.
// If the tar does not fit, it is sent later, into the cluster's object store.
func (f *fileFlags) addToBatch(r *api.TaskRequest) (err error) {
	if f.found.Len() == 0 {
		return nil
	}
	tar, err := f.found.CompressedWithin(api.MaxBatchFiles)
	switch {
	case err == nil:
		r.FilesTar = new(api.NewContent(tar))
	case !errors.Is(err, pack.ErrTooLarge):
		return fmt.Errorf("--file: %w", err)
	default:
		if stored, err := f.hasStore(); err != nil {
			return err
		} else if !stored {
			return fmt.Errorf("--file: the files have %s, and even compressed more than the %s that a batch can have in a cluster without an object store: "+
				"put them into the image, or let the program download them", cli.BytesText(f.found.Bytes), cli.BytesText(api.MaxBatchFiles))
		}
		r.AwaitFiles, f.later = true, f.found
	}
	if r.FilesDigest, err = f.found.Digest(); err != nil {
		return fmt.Errorf("--file: %w", err)
	}
	return nil
}
