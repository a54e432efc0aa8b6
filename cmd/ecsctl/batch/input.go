package batch

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"ecs/internal/task"
	"ecs/internal/text/textfile"
	"ecs/proto/api"
)

// line is a line of the input that becomes an item.
type line struct {
	number int // from 1, counting empty lines too
	text   string
}

// scanLines passes on the lines that have more than white space, without changing them. It stops at
// the first line that can't be an argument, and at the limits of a batch. With null, a line ends with a NUL
// byte, and only empty ones are left out.
func scanLines(from io.Reader, null bool, each func(line) error) error {
	const tooLong = "line %d is longer than the 128 KiB that an argument can have: the input must have one item on each line"
	in := bufio.NewScanner(textfile.NewReader(from))
	in.Buffer(nil, 2*task.MaxArgBytes)
	if in.Split(splitLines); null {
		in.Split(splitAtNUL)
	}
	number, size := 1, 0
	for ; in.Scan(); number++ {
		// Files that were joined with cat have a byte-order mark in a later line.
		content := bytes.TrimLeft(in.Bytes(), "\ufeff")
		if bytes.IndexByte(content, 0) >= 0 {
			return fmt.Errorf("line %d has a NUL byte, which an argument can't have: the input must be text with one item on each line, in UTF-8, or in UTF-16 with a byte-order mark; use -0 if NUL bytes separate the items", number)
		}
		if err := textfile.CheckUTF8(content, number); err != nil {
			return err
		}
		switch size += len(content); {
		case len(content) > task.MaxArgBytes:
			return fmt.Errorf(tooLong, number)
		case len(content) == 0, !null && len(bytes.TrimSpace(content)) == 0:
			continue
		case size > api.MaxBatchBody:
			return fmt.Errorf("line %d is beyond the 1 GiB that a batch can have: split the input", number)
		}
		if err := each(line{number, string(content)}); err != nil {
			return err
		}
	}
	if errors.Is(in.Err(), bufio.ErrTooLong) {
		return fmt.Errorf(tooLong, number)
	}
	return in.Err()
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

// splitAtNUL is a bufio.SplitFunc for lines that end with a NUL byte.
func splitAtNUL(data []byte, atEOF bool) (advance int, token []byte, err error) {
	if before, _, found := bytes.Cut(data, []byte{0}); found {
		return len(before) + 1, before, nil
	} else if atEOF && len(data) > 0 {
		return len(data), data, nil
	}
	return 0, nil, nil
}
