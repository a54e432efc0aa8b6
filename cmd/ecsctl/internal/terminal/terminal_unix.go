//go:build unix

package terminal

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"
)

func (t *Terminal) screen() int { return t.fd }

// Watch starts a goroutine in group that calls resized when the window changes, until ctx ends. It
// calls quit for SIGQUIT, which would otherwise end the process and leave the terminal raw.
func (t *Terminal) Watch(ctx context.Context, group *sync.WaitGroup, resized, quit func()) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, unix.SIGWINCH, unix.SIGQUIT)
	group.Go(func() {
		defer signal.Stop(signals)
		for {
			select {
			case s := <-signals:
				if s == unix.SIGQUIT {
					quit()
					return
				}
				resized()
			case <-ctx.Done():
				return
			}
		}
	})
}

func readFile(ctx context.Context, file *os.File, p []byte) (int, error) {
	if err := awaitInput(ctx, int(file.Fd())); err != nil {
		return 0, err
	}
	return file.Read(p)
}

// fileHasInput checks for input without consuming any, because the file may be the script that runs this command.
func fileHasInput(ctx context.Context, file *os.File) bool {
	fionread := uint(0x4004667f) // package unix does not have it for macOS
	if runtime.GOOS == "linux" {
		fionread = 0x541b
	}
	_ = awaitInput(ctx, int(file.Fd())) // after the deadline the answer is 0 bytes
	waiting, err := unix.IoctlGetInt(int(file.Fd()), fionread)
	return err == nil && waiting != 0
}

// awaitInput waits until a read of fd would not block, or ctx ends. It uses select, because poll
// does not work with terminals on macOS.
func awaitInput(ctx context.Context, fd int) error {
	stopped, stop, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("wait for input: %w", err)
	}
	defer stopped.Close()
	defer stop.Close()
	defer context.AfterFunc(ctx, func() { _ = stop.Close() })()
	const perSet = 1024 // descriptors; higher ones continue in the next set
	for wake := int(stopped.Fd()); ; {
		readable := make([]unix.FdSet, max(fd, wake)/perSet+1)
		readable[fd/perSet].Set(fd % perSet)
		readable[wake/perSet].Set(wake % perSet)
		_, err := unix.Select(max(fd, wake)+1, &readable[0], nil, nil, nil)
		if err == nil {
			return ctx.Err()
		}
		if !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("wait for input: %w", err)
		}
	}
}
