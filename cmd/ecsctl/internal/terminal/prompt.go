package terminal

import (
	"context"
	"errors"
	"io"
	"strings"

	"golang.org/x/term"
)

// AskLogin asks for a password without showing it, and before that for the user, unless one is given.
// stdin must be a terminal. It is restored also if the context ends.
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
