package life

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"al.essio.dev/pkg/shellescape"

	internalgce "ecs/internal/gce"
	"ecs/ops/gce"
)

// Step is a part of a cluster's life, with its checks.
type Step struct {
	Name  string // one word, by which it is chosen
	Title string
	Do    func(*Cluster, context.Context) error
	// Omitted is why the step does not run, or empty. The report shows it.
	Omitted string
}

var errInterrupted = errors.New("interrupted")

// Interruptible returns a context that ends when a person or the system asks the program to end. Until stop is
// called, no such signal ends the program, and neither does a closed pipe.
func Interruptible() (ctx context.Context, stop func()) {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGQUIT}
	if !signal.Ignored(syscall.SIGHUP) { // as with nohup
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, stop = signal.NotifyContext(context.Background(), signals...)
	// A broken connection causes SIGPIPE too, so it is the failed write that ends the run.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	return ctx, stop
}

// Run builds the programs, takes the steps until one fails or ctx ends, removes the cluster and writes the report.
// It returns nil only if all steps have passed and nothing of the cluster is left.
func Run(ctx context.Context, o Options, steps []Step) error {
	c, err := newCluster(o)
	if err != nil {
		return err
	}
	return c.run(ctx, (*Cluster).build, steps)
}

// newCluster writes the files of a cluster with a new name.
func newCluster(o Options) (*Cluster, error) {
	if err := o.Check(); err != nil {
		return nil, err
	}
	name := newName()
	dir, err := filepath.Abs(filepath.Join(o.Dir, name))
	if err != nil {
		return nil, err
	}
	c := &Cluster{options: o, dir: dir, pause: 10 * time.Second}
	text, err := o.deploymentText(name)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	path := c.file("deployment.json")
	if err := errors.Join(os.WriteFile(path, text, 0o600), c.writeLabelScript(firstScript)); err != nil {
		return nil, err
	}
	if c.Deployment, err = gce.Read(path); err != nil {
		return nil, err
	}
	c.report = newReport(c.file("report.txt"), o.Out)
	c.report.note("Started: %s", time.Now().UTC().Format(time.RFC3339))
	c.report.note("Go: %s on %s/%s", runtime.Version(), runtime.GOOS, runtime.GOARCH)
	if endpoint := os.Getenv(internalgce.EndpointVariable); endpoint != "" {
		c.report.note("Google's APIs were replaced by: %s", endpoint)
	}
	c.report.note("deployment.json: %s", text)
	return c, nil
}

func (c *Cluster) run(ctx context.Context, build func(*Cluster, context.Context) error, steps []Step) error {
	ctx, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	c.report.closed = func() { interrupt(errors.New("the output was closed")) }
	ctx, cancel := context.WithTimeoutCause(ctx, c.options.Timeout, fmt.Errorf("timed out after %s", c.options.Timeout))
	defer cancel()

	preparation := []Step{
		{Name: "look", Title: "The project can be read, and has nothing with the cluster's name", Do: (*Cluster).look},
		{Name: "build", Title: "ecsctl and the packages are built, which takes minutes the first time", Do: build},
	}
	removal := Step{Name: "remove", Title: "The cluster is removed, and nothing of it is left", Do: (*Cluster).remove}
	c.report.plan(preparation...)
	c.report.plan(steps...)
	if err := c.take(ctx, preparation...); err != nil {
		return errors.Join(err, c.finish(err, "Nothing was created."))
	}
	c.report.plan(removal)
	c.report.setEnding("The run has not ended. If it was killed, remove its cluster with:\n\n    " + c.removalCommand())
	c.Say("If this program is killed, remove the cluster with this command, which is also in %s:\n\n    %s\n",
		c.report.path, c.removalCommand())

	err := c.take(ctx, steps...)
	if err != nil {
		c.Say("Stopping. Wait until the cluster is removed, which takes some minutes. Ctrl-C does not end that.")
		c.explain(context.WithoutCancel(ctx))
	}
	if failed := c.take(context.WithoutCancel(ctx), removal); failed != nil {
		err = errors.Join(err, failed)
		ending := "THE CLUSTER MAY STILL COST MONEY. Remove it with:\n\n    " + c.removalCommand()
		return errors.Join(err, c.finish(err, ending))
	}
	ending := "Nothing of the cluster is left."
	if len(c.undoing) > 0 && c.options.Owner == nil {
		ending = "Nothing of the cluster is left in its project.\n" +
			"If the network's owner has run commands for it, these undo them:\n\n    " + strings.Join(c.undoing, "\n    ")
	}
	return errors.Join(err, c.finish(err, ending), c.deleteFiles())
}

// take does steps until one fails.
func (c *Cluster) take(ctx context.Context, steps ...Step) error {
	for _, step := range steps {
		if step.Omitted != "" {
			continue
		}
		c.report.begin(step)
		err := ctx.Err()
		if err == nil {
			err = guarded(func() error { return step.Do(c, ctx) })
		}
		if err != nil && ctx.Err() != nil {
			err = fmt.Errorf("%w: %w", errInterrupted, context.Cause(ctx))
		}
		c.report.end(step, err)
		if err != nil {
			return fmt.Errorf("step %s: %w", step.Name, err)
		}
	}
	return nil
}

// guarded turns a panic into an error. Every goroutine needs it, or the program would end before the removal.
func guarded(do func() error) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
		}
	}()
	return do()
}

// removalCommand returns a line for a shell that works in any directory.
func (c *Cluster) removalCommand() string {
	line := shellescape.QuoteCommand([]string{c.file("ecsctl"), "dep", "remove", "--yes", c.Path})
	if endpoint := os.Getenv(internalgce.EndpointVariable); endpoint != "" {
		line = internalgce.EndpointVariable + "=" + shellescape.Quote(endpoint) + " " + line
	}
	return line
}

// explain records the state and the logs of the machines. A command that fails has said why.
func (c *Cluster) explain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	err := guarded(func() error {
		_, _ = c.Ecsctl(ctx, "dep", "inspect", c.Path)
		all, err := c.Machines(ctx, Control, Agent)
		for _, i := range all {
			c.report.quietly(func() { _, _ = c.Ecsctl(ctx, "dep", "logs", c.Path, i.Name) })
		}
		if c.options.Explain != nil {
			c.options.Explain(ctx, c)
		}
		return err
	})
	if err != nil {
		c.Say("The logs are incomplete: %v", err)
	}
}

// finish completes the report, and tells the person about it.
func (c *Cluster) finish(result error, ending string) error {
	verdict := "PASSED. "
	if result != nil {
		verdict = "FAILED. "
	}
	c.report.setEnding(verdict + ending)
	if err := c.report.save(); err != nil {
		fmt.Fprintf(c.options.Out, "\n%s\n", c.report.summary())
		return fmt.Errorf("write the report: %w", err)
	}
	fmt.Fprintf(c.options.Out, "\n%s\n\nThe report is in %s\n%s\n", c.report.summary(), c.report.path, invitation)
	return nil
}

// deleteFiles leaves only the report. The keys, the programs and the packages are of no use without the cluster.
func (c *Cluster) deleteFiles() error {
	entries, err := os.ReadDir(c.dir)
	for _, entry := range entries {
		if path := c.file(entry.Name()); path != c.report.path {
			err = errors.Join(err, os.RemoveAll(path))
		}
	}
	return err
}
