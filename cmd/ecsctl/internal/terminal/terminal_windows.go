package terminal

import (
	"context"
	"io"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/windows"

	"ecs/internal/wait"
)

// screen returns the handle of the console's output, because its input has no size.
func (t *Terminal) screen() int { return int(os.Stdout.Fd()) }

// Watch starts a goroutine in group that calls resized when the window changes, until ctx ends.
// Windows has no signal for that, so it polls. Meanwhile the console interprets escape sequences.
func (t *Terminal) Watch(ctx context.Context, group *sync.WaitGroup, resized, _ func()) {
	// These calls fail if stdout is a file or a pipe, which needs no mode.
	screen, mode := windows.Handle(t.screen()), uint32(0)
	_ = windows.GetConsoleMode(screen, &mode)
	wanted := mode | windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING
	if t.raw { // as on Unix, where raw mode also stops adding a carriage return to each line
		wanted |= windows.DISABLE_NEWLINE_AUTO_RETURN
	}
	_ = windows.SetConsoleMode(screen, wanted)
	last := t.Size()
	group.Go(func() {
		for wait.Sleep(ctx, 250*time.Millisecond) == nil {
			if size := t.Size(); size != nil && (last == nil || *size != *last) {
				last = size
				resized()
			}
		}
		_ = windows.SetConsoleMode(screen, mode)
	})
}

// readFile reads in a goroutine, which it abandons when ctx ends, because Windows cannot poll every kind of file for input. The abandoned
// read ends with the process.
func readFile(ctx context.Context, file *os.File, p []byte) (int, error) {
	piece, done := make([]byte, len(p)), make(chan error, 1)
	go func() {
		n, err := file.Read(piece)
		piece = piece[:n]
		done <- err
	}()
	select {
	case err := <-done:
		var mode uint32
		if err == io.EOF && windows.GetConsoleMode(windows.Handle(file.Fd()), &mode) == nil && mode&windows.ENABLE_LINE_INPUT == 0 {
			return copy(p, "\x1a"), nil // package os reports Ctrl-Z as the end, but in raw mode it is a key
		}
		return copy(p, piece), err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func fileHasInput(ctx context.Context, file *os.File) bool {
	n, _ := readFile(ctx, file, make([]byte, 1))
	return n > 0
}
