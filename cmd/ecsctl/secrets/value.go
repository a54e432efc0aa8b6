package secrets

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"unicode/utf8"

	"ecs/cmd/ecsctl/internal/terminal"
	"ecs/internal/text/textfile"
	"ecs/proto/api"
)

// readFile is readValue for the file of --file. Its errors leave out the path, because a user may have put the value there.
func readFile(ctx context.Context, path string) (value string, err error) {
	file, err := os.Open(path)
	if err == nil {
		defer file.Close()
		value, err = readValue(terminal.Reader(ctx, file), "the file")
	}
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		err = fmt.Errorf("--file: %w", failed.Err)
	}
	return value, err
}

// readValue reads the value of a secret as UTF-8, or as UTF-16 after a byte order mark. A single line loses its line ending and the blank
// lines after it, which editors and echo add. Several lines stay as they are, because ssh refuses a key without its last line ending.
// Errors quote nothing of the value.
func readValue(from io.Reader, source string) (string, error) {
	const limit = api.MaxSecretBytes + len("\r\n") + 1
	text, err := io.ReadAll(io.LimitReader(textfile.NewReader(from), int64(limit)))
	if err != nil {
		return "", fmt.Errorf("read %s: %w", source, err)
	}
	value := string(text)
	if end := strings.IndexAny(value, "\r\n"); end >= 0 && strings.TrimSpace(value[end:]) == "" {
		value = value[:end]
	}
	switch {
	case len(text) == limit || len(value) > api.MaxSecretBytes:
		return "", fmt.Errorf("the value from %s has more than %s, which is the limit for a secret", source, api.Size(api.MaxSecretBytes))
	case strings.TrimSpace(value) == "":
		return "", fmt.Errorf("the value from %s is empty", source)
	case strings.ContainsRune(value, 0):
		return "", fmt.Errorf("the value from %s has zero bytes, so it is binary, or UTF-16 without a byte order mark: save it as UTF-8, or encode it with base64", source)
	case strings.ContainsRune(value, utf8.RuneError): // also matches invalid UTF-8, and what the decoder has replaced
		return "", fmt.Errorf("the value from %s is not UTF-8, so it is binary, or in an encoding such as Windows-1252: save it as UTF-8, or encode it with base64", source)
	}
	return value, nil
}
