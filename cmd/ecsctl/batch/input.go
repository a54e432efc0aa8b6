package batch

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/terminal"
	"ecs/internal/task"
	"ecs/internal/text"
	"ecs/proto/api"
)

// line is a line of the input that becomes an item.
type line struct {
	number int // from 1, counting empty lines too
	text   string
}

// readInput reads the lines of a file, or of stdin if name is "-".
func readInput(ctx context.Context, name string, stdin io.Reader) ([]line, error) {
	from, what := stdin, "stdin"
	if name != "-" {
		file, err := os.Open(name)
		if err != nil {
			return nil, fmt.Errorf("--input: %w", err)
		}
		defer file.Close()
		from, what = file, name
	}
	lines, err := readLines(bufio.NewReaderSize(interruptible{ctx, from}, 256<<10))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	return lines, nil
}

// interruptible is a reader that stops waiting for a pipe or a terminal when its context ends.
type interruptible struct {
	ctx  context.Context
	from io.Reader
}

func (r interruptible) Read(p []byte) (int, error) { return terminal.Read(r.ctx, r.from, p) }

// readLines returns the lines that have more than white space, without changing them. It stops at
// the first line that can't be an argument, and at the limits of a batch.
func readLines(from io.Reader) (lines []line, err error) {
	const tooLong = "line %d is longer than the 128 KiB that an argument can have: the input must have one item on each line"
	in := bufio.NewScanner(text.NewReader(from))
	in.Buffer(nil, 2*task.MaxArgBytes)
	in.Split(splitLines)
	number, size := 1, 0
	for ; in.Scan(); number++ {
		// Files that were joined with cat have a byte-order mark in a later line.
		content := bytes.TrimLeft(in.Bytes(), "\ufeff")
		if bytes.IndexByte(content, 0) >= 0 {
			return nil, fmt.Errorf("line %d has a NUL byte, which an argument can't have: the input must be text with one item on each line, in UTF-8, or in UTF-16 with a byte-order mark", number)
		}
		if err := text.CheckUTF8(content, number); err != nil {
			return nil, err
		}
		switch size += len(content); {
		case len(content) > task.MaxArgBytes:
			return nil, fmt.Errorf(tooLong, number)
		case len(bytes.TrimSpace(content)) == 0:
			continue
		case len(lines) == api.MaxBatchItems:
			return nil, fmt.Errorf("line %d is one too many, because a batch can have at most %d items: split the input", number, api.MaxBatchItems)
		case size > api.MaxBatchBody:
			return nil, fmt.Errorf("line %d is beyond the 1 GiB that a batch can have: split the input", number)
		}
		lines = append(lines, line{number, string(content)})
	}
	if errors.Is(in.Err(), bufio.ErrTooLong) {
		return nil, fmt.Errorf(tooLong, number)
	}
	return lines, in.Err()
}

// splitLines is a bufio.SplitFunc for lines that end with LF, CRLF or CR.
func splitLines(data []byte, atEOF bool) (advance int, token []byte, err error) {
	end := bytes.IndexAny(data, "\r\n")
	switch {
	case end < 0 && atEOF && len(data) > 0:
		return len(data), data, nil
	case end < 0, data[end] == '\r' && end == len(data)-1 && !atEOF: // LF may follow
		return 0, nil, nil
	case bytes.HasPrefix(data[end:], []byte("\r\n")):
		return end + 2, data[:end], nil
	}
	return end + 1, data[:end], nil
}

// expand makes an item of each line. The words of the command before the first one with the
// placeholder are common to all items. Without a placeholder, the line follows the command.
func expand(command []string, placeholder string, lines []line) (common []string, all []api.BatchItem, err error) {
	first := slices.IndexFunc(command, func(word string) bool { return placeholder != "" && strings.Contains(word, placeholder) })
	if first < 0 {
		first, placeholder = len(command), "{}"
		command = append(slices.Clip(command), placeholder)
	}
	all = make([]api.BatchItem, len(lines))
	total := 0
	for i, l := range lines {
		all[i].Args = make([]string, len(command)-first)
		for j, word := range command[first:] {
			all[i].Args[j] = strings.ReplaceAll(word, placeholder, l.text)
		}
		// The cluster refuses these too, but only after the upload, and it does not know the line's number.
		encoded, _ := json.Marshal(all[i]) // it can't fail for this type
		if len(encoded) >= api.MaxBodyV2 {
			return nil, nil, fmt.Errorf("line %d of the input: its arguments are longer than the 256 KiB that an item can have in JSON: send large data with --file", l.number)
		}
		if total += len(encoded) + 1; total > api.MaxBatchBody {
			return nil, nil, fmt.Errorf("line %d of the input is beyond the 1 GiB that a batch can have: split the input, or move %s towards the end of the command, because each item repeats the words after it", l.number, placeholder)
		}
	}
	return command[:first], all, nil
}

// misplaced returns a warning if the lines will probably not arrive where the user wants them, and otherwise "".
func misplaced(t *api.TaskRequest, placeholder string) string {
	has := func(word string) bool { return placeholder != "" && strings.Contains(word, placeholder) }
	words := slices.Concat(t.Entrypoint, t.Command)
	safe := fmt.Sprintf(`sh -c '... "$1"' sh %s`, placeholder)
	at := scriptOf(words)
	follows := at == len(words)-1 || at == len(words)-2 && has(words[at+1]) // the line comes right after the script
	switch {
	case at > 0 && has(words[at]) && words[at] != placeholder:
		return "each line becomes a part of the script, so the shell runs any commands in it; the safe form is " + safe
	case at > 0 && follows && !has(words[at]) && !strings.Contains(words[at], "$0"):
		return "the first argument after a shell's script is $0, so the script does not get the line as $1; write " + safe
	case !slices.ContainsFunc(t.Command, has) && slices.ContainsFunc(t.Env, has):
		return placeholder + " is replaced only in the command, and stays as it is in a variable"
	}
	return ""
}

// scriptOf returns the index of the script in a command such as sh -e -c 'echo', and -1 for other commands.
func scriptOf(words []string) int {
	if len(words) == 0 || !slices.Contains([]string{"sh", "ash", "bash", "dash", "zsh"}, path.Base(words[0])) {
		return -1
	}
	for i, word := range words[:len(words)-1] {
		if strings.HasPrefix(word, "-") && !strings.HasPrefix(word, "--") && strings.HasSuffix(word, "c") {
			return i + 1
		}
	}
	return -1
}
