package terminal

import (
	"context"
	"errors"
	"io"
	"strings"
	"time"
	"unicode/utf8"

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

// pastePause is how long AskSecret waits after a line for more. Only pasted text continues so soon.
const pastePause = 150 * time.Millisecond

// AskSecret prompts for a text without echo, and returns it with its last line feed. stdin must be a terminal. Unlike AskLogin, it takes
// all lines of a pasted key, which the shell would otherwise run as commands, and it cuts no long line.
func AskSecret(ctx context.Context, stdin io.Reader, screen io.Writer, prompt string) (string, error) {
	restore, err := Of(stdin).MakeRaw()
	if err != nil {
		return "", err
	}
	_, _ = io.WriteString(screen, prompt) // the user can type without it
	keys, err := readKeys(ctx, stdin)
	_, _ = io.WriteString(screen, "\r\n")
	if err = errors.Join(err, restore()); err != nil {
		return "", err
	}
	return edited(keys)
}

// readKeys reads up to Ctrl-C, Ctrl-D, or the end of a line after which nothing follows at once.
func readKeys(ctx context.Context, stdin io.Reader) (keys string, err error) {
	piece := make([]byte, 4096)
	for !strings.ContainsAny(keys, "\x03\x04") {
		next, cancel := ctx, func() {}
		if strings.HasSuffix(keys, "\r") || strings.HasSuffix(keys, "\n") {
			next, cancel = context.WithTimeout(ctx, pastePause)
		}
		n, err := Read(next, stdin, piece)
		paused := next.Err() != nil && ctx.Err() == nil
		cancel()
		if keys += string(piece[:n]); err != nil && paused {
			break
		} else if err != nil {
			return "", err
		}
	}
	return keys, nil
}

// edited returns the text that keys produce in a terminal.
func edited(keys string) (string, error) {
	var text []byte
	for _, key := range []byte(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(keys)) {
		switch {
		case key == 0x03 || key == 0x04:
			return "", errors.New("the prompt was cancelled")
		case key == 0x7f || key == '\b':
			_, size := utf8.DecodeLastRune(text)
			text = text[:len(text)-size]
		case key == 0x15: // Ctrl-U
			text = nil
		case key < ' ' && key != '\n' && key != '\t':
			return "", errors.New("the input has an arrow key or another control key, and the prompt knows only Backspace and Ctrl-U: try again")
		default:
			text = append(text, key)
		}
	}
	return string(text), nil
}
