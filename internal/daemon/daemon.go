// Package daemon is the common part of the daemons' main functions: settings from flags,
// environment and a YAML file, signals, and exit statuses.
package daemon

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"syscall"

	"ecs/internal/telemetry"
	"ecs/internal/version"
)

// Exit statuses of a daemon.
const (
	ExitOK     = 0
	ExitFailed = 1 // it failed, or a second signal ended it
	ExitUsage  = 2 // the settings are invalid; nothing was started
	ExitFinal  = 3 // it failed and would fail again: an operator must solve the problem first
	// ExitRestart means that SIGHUP ended the daemon for a restart. Its next start adopts the containers.
	ExitRestart = 4
)

// Final marks an error that a restart can't solve.
func Final(err error) error { return finalError{err} }

type finalError struct{ error }

// Unwrap returns the original error.
func (e finalError) Unwrap() error { return e.error }

// Program is one daemon.
type Program struct {
	Name    string // the command name, such as ecs-control
	Summary string // description for the manual page, without a period
	// Define declares the daemon's own flags with their defaults. The flags that all
	// daemons have (config, check-config, version, man, debug-addr, log and
	// what begins with log) are declared automatically.
	Define func(*flag.FlagSet)
	// Foreign has the names of flags that this daemon lacks although operators expect them, and
	// says where each belongs. May be nil.
	Foreign map[string]string
	// ClusterFile returns the path of the settings that this node got from its cluster
	// when it joined. They apply if flags, environment and --config do not set a value.
	// It is called after these were read. May be nil.
	ClusterFile func() string
	// Check returns all problems of the settings at once. It may read files, but changes
	// nothing.
	Check func() error
	// Notes returns information about valid settings for --check-config. May be nil.
	Notes func() []string
	// Warnings returns warnings about valid settings for --check-config. May be nil. Run
	// logs them itself.
	Warnings func() []string
	// Await waits until an operator has provided what the daemon needs to run. reload
	// reads and checks all settings again by calling Define and Check; its errors are for
	// the operator. May be nil.
	Await func(ctx context.Context, log *slog.Logger, reload func() error) error
	// Run runs the daemon. It returns once everything that it started has stopped. The
	// end of ctx requests an orderly shutdown.
	Run func(ctx context.Context, log *slog.Logger, ring *telemetry.Ring) error
	// Restart, if not nil, is called on SIGHUP. It returns true when the process may exit while Run is still
	// running, because the next start will continue the work. It returns false if an orderly shutdown is
	// necessary.
	Restart func() (ready bool)
}

// Main runs p and returns the exit status. The first signal requests an orderly shutdown;
// after the second Main returns without waiting for Run. After SIGHUP it does not wait
// either if p has a Restart: Run must not notice it, so the caller must exit immediately.
func (p Program) Main(args []string, stdout, stderr io.Writer, signals <-chan os.Signal) int {
	directLibraries(stderr)
	stdout, stderr = telemetry.Journal(stdout, slog.LevelInfo), telemetry.Journal(stderr, slog.LevelError)
	set := newSettings(p)
	switch err := set.parse(args); {
	case errors.Is(err, flag.ErrHelp):
		set.help(stdout)
		return ExitOK
	case err == nil && set.version:
		fmt.Fprintf(stdout, "%s %s\n", p.Name, version.String())
		return ExitOK
	case err == nil && set.man:
		set.manual(stdout, p.Summary)
		return ExitOK
	case err == nil:
		err = errors.Join(checkDebug(set.debugAddr), set.log.Check(), p.Check())
		fallthrough
	default:
		if err != nil {
			fmt.Fprintf(stderr, "%s: %v\n(%s --help lists all settings)\n", p.Name, err, p.Name)
			return ExitUsage
		}
	}
	if set.checkOnly {
		p.sayValid(stdout, set.ignored)
		return ExitOK
	}
	respectMemoryLimit()
	out, closeLog, err := set.log.open(stderr)
	if err != nil {
		fmt.Fprintf(stderr, "%s: %v\n", p.Name, err)
		return ExitFailed
	}
	defer closeLog()
	lines := telemetry.NewAsyncWriter(out)
	var writing sync.WaitGroup
	writing.Go(lines.Run)
	defer writing.Wait()
	defer lines.Close()
	log, ring := telemetry.NewLoggerWithRing(lines, set.level, slog.String("daemon", p.Name))
	for _, text := range set.ignored {
		log.Warn(text)
	}
	return p.live(log, set.debugAddr, signals, func(ctx context.Context) error {
		if p.Await != nil {
			if err := p.Await(ctx, log, func() error { return p.reload(args) }); err != nil {
				return err
			}
		}
		return p.Run(ctx, log, ring)
	})
}

// reload reads and checks the settings again. The flags that all daemons have do not
// change.
func (p Program) reload(args []string) error {
	if err := newSettings(p).parse(args); err != nil {
		return err
	}
	return p.Check()
}

func (p Program) sayValid(w io.Writer, ignored []string) {
	fmt.Fprintln(w, "the settings are valid")
	if p.Notes != nil {
		for _, text := range p.Notes() {
			fmt.Fprintln(w, text)
		}
	}
	if p.Warnings != nil {
		ignored = append(ignored, p.Warnings()...)
	}
	for _, text := range ignored {
		fmt.Fprintln(w, "warning: "+text)
	}
}

func (p Program) live(log *slog.Logger, debugAddr string, signals <-chan os.Signal, run func(context.Context) error) int {
	ctx, stop := context.WithCancel(context.Background())
	restarts := false
	defer func() {
		if !restarts { // otherwise Run would stop what must continue
			stop()
		}
	}()
	if debugAddr != "" {
		closeDebug, err := serveDebug(debugAddr)
		if err != nil {
			log.Error("ended", "err", err)
			return ExitFailed
		}
		defer closeDebug()
	}
	log.Info("starting", "version", version.String(), "pid", os.Getpid())
	ended := make(chan error, 1)
	go func() { ended <- run(ctx) }()
	for {
		select {
		case err := <-ended:
			if err != nil && !(ctx.Err() != nil && errors.Is(err, context.Canceled)) {
				log.Error("ended", "err", err)
				if errors.As(err, new(finalError)) {
					return ExitFinal
				}
				return ExitFailed
			}
			log.Info("ended")
			return ExitOK
		case s := <-signals:
			if ctx.Err() != nil {
				log.Warn("exiting immediately", "signal", s.String())
				return ExitFailed
			}
			if s == syscall.SIGHUP && p.Restart != nil && p.Restart() {
				log.Info("exiting for a restart: running tasks continue, and the next start adopts them")
				restarts = true
				return ExitRestart
			}
			log.Info("shutting down; send the signal again to exit immediately", "signal", s.String())
			stop()
		}
	}
}
