// Package usage marks the errors that a user corrects by calling a command differently, such as
// a missing token or a wrong role. ecsctl exits with status 2 for them, and with 1 for others.
package usage

import "fmt"

// Error is a mistake in how a command was called.
type Error struct{ error }

// Errorf formats an Error as fmt.Errorf does.
func Errorf(format string, args ...any) error { return &Error{fmt.Errorf(format, args...)} }

// Unwrap returns the error without the mark.
func (e *Error) Unwrap() error { return e.error }
