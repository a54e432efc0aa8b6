package templates

import (
	"fmt"
	"io"
	"strings"

	"ecs/internal/sandbox"
	"ecs/internal/text"
)

// Failure is an error that a template itself has caused. Its text is for the template's author.
type Failure string

// Error returns the text.
func (f Failure) Error() string { return string(f) }

func failure(format string, args ...any) error { return Failure(fmt.Sprintf(format, args...)) }

// drain passes each piece of a command's output to the callback, and then closes the output.
func drain(out *sandbox.Output, take func(sandbox.Piece)) error {
	defer out.Close()
	for {
		piece, err := out.Next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		take(piece)
	}
}

// maxTail is how many bytes of a failed command's output its error has.
const maxTail = 2 << 10

// tail keeps the end of a command's output.
type tail []byte

func (t *tail) take(p sandbox.Piece) {
	*t = append(*t, p.Data[max(0, len(p.Data)-maxTail):]...)
	*t = (*t)[max(0, len(*t)-maxTail):]
}

// String returns the output as it can be shown.
func (t tail) String() string { return strings.TrimSpace(printable(string(t), maxTail)) }

// printable returns the beginning of a text as valid UTF-8, without the characters that control a terminal.
func printable(s string, most int) string {
	return text.Lines(s[:min(len(s), most)], text.ControlsAs(""))
}
