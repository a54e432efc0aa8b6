package cli

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/spf13/pflag"

	"ecs/internal/lazy"
)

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

// joinToken matches a join token, which a user may have passed instead of an id or an address.
var joinToken = lazy.Regexp(`ecsjoin1[\w.-]{8,}`)

// message returns the text of a command's error. Messages end up in the logs of CI systems, so it
// hides credentials and the values of variables, even if they were typed in the wrong place.
func message(err error) string {
	text := err.Error()
	var unknown *pflag.NotExistError
	var syntax *pflag.InvalidSyntaxError
	var invalid *pflag.InvalidValueError
	switch {
	case errors.As(err, &unknown) && unknown.GetSpecifiedShortnames() != "":
		// The rest of the argument follows the letter, as in -xeTOKEN=value or -api-secret=value.
		text = strings.Replace(text, unknown.Error(), fmt.Sprintf("unknown shorthand flag: -%.1s; a long flag begins with two dashes", unknown.GetSpecifiedName()), 1)
	case unknown != nil:
		text = strings.Replace(text, unknown.Error(), "unknown flag: --"+WithoutValue(unknown.GetSpecifiedName()), 1)
	case errors.As(err, &syntax):
		text = strings.Replace(text, syntax.Error(), "bad flag syntax: "+WithoutValue(syntax.GetSpecifiedFlag()), 1)
	case errors.As(err, &invalid) && strings.Contains(invalid.GetValue(), "="):
		// A flag whose value was left out takes the next argument, such as --env=TOKEN=value.
		text = strings.Replace(text, invalid.Error(), fmt.Sprintf("invalid argument %q for the flag --%s", WithoutValue(invalid.GetValue()), invalid.GetFlag().Name), 1)
	}
	return joinToken().ReplaceAllString(text, "ecsjoin1...")
}

// WithoutValue cuts an argument after its first = or space.
func WithoutValue(arg string) string {
	if at := strings.IndexAny(arg, "= \t\n"); at >= 0 {
		return arg[:at+1] + "..."
	}
	return arg
}

// withoutLogin removes the user and password from a URL, also from one that is not valid.
func withoutLogin(endpoint string) string {
	if u, err := url.Parse(endpoint); err == nil && u.User == nil {
		return endpoint
	}
	scheme, rest, _ := strings.Cut(endpoint, "://")
	return scheme + "://" + rest[strings.LastIndexByte(rest, '@')+1:]
}
