package cli

import "fmt"

// Exit statuses of all commands.
const (
	ExitOK     = 0
	ExitFailed = 1
	ExitUsage  = 2
	exitSignal = 128 // plus the number of the signal, as shells report it
)

// Exit statuses of run and attach, which otherwise exit with the status of the task's program.
// They follow docker run and timeout(1).
const (
	ExitTimeout       = 124
	ExitService       = 125
	ExitNotExecutable = 126
	ExitNoCommand     = 127
	ExitCancelled     = 130
	ExitKilled        = 137
)

// ExitError ends the program with a status. If Err is nil, no message is printed.
type ExitError struct {
	Status int
	Err    error
}

// Exit returns an *ExitError.
func Exit(status int, err error) error { return &ExitError{status, err} }

// Usagef returns the error for a command that was called wrongly.
func Usagef(format string, args ...any) error { return Exit(ExitUsage, fmt.Errorf(format, args...)) }

func (e *ExitError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit status %d", e.Status)
	}
	return e.Err.Error()
}

func (e *ExitError) Unwrap() error { return e.Err }
