package terminal

import (
	"context"
	"errors"
	"io"
	"strings"

	"golang.org/x/term"
)

// AskLogin prompts for a user name, unless one is given, and then for a password without echo. stdin must be a terminal. The terminal's mode
// is restored even if ctx ends.
func AskLogin(ctx context.Context, stdin io.Reader, screen io.Writer, given string) (user, password string, err error) {
	restore, err := Of(stdin).MakeRaw()
	if err != nil {
		return "", "", err
	}
	editor := term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{Reader(ctx, stdin), screen}, "Username: ")
	if user = given; user == "" {
		user, err = editor.ReadLine()
	}
	if err == nil {
		password, err = editor.ReadPassword("Password: ")
	}
	if err == io.EOF { // Ctrl-C or Ctrl-D
		_, _ = io.WriteString(screen, "\r\n") // only ends the prompt's line
		err = errors.New("the login was cancelled")
	}
	return strings.TrimSpace(user), password, errors.Join(err, restore())
}
