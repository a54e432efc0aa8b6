package main

import (
	"fmt"
	"log/slog"
	"os"
	"syscall"
	"time"

	"ecs/control/replica"
	"ecs/internal/daemon"
)

// fatalLogTimeout is how long a node that must end at once waits for its log.
const fatalLogTimeout = time.Second

// fatal ends the process at once: a leader whose disk hangs would keep its followers but answer no
// requests, and a node with damaged data must serve nothing more. The latter heals when it starts,
// so it starts again by itself, also where no service manager would do that.
func fatal(log *slog.Logger, err error) {
	if replica.IsDamage(err) {
		logBriefly(log, "restarting in order to heal", err)
		err = fmt.Errorf("start this program again: %w", restart())
	}
	logBriefly(log, "exiting immediately", err)
	os.Exit(daemon.ExitFailed)
}

// restart replaces this process by a new start of the program. It returns only if that fails.
func restart() error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	return syscall.Exec(program, os.Args, os.Environ())
}

// logBriefly does not wait long, because the log may be on a disk that hangs.
func logBriefly(log *slog.Logger, message string, err error) {
	said := make(chan struct{})
	go func() {
		defer close(said)
		log.Error(message, "err", err)
	}()
	select {
	case <-said:
	case <-time.After(fatalLogTimeout):
	}
}
