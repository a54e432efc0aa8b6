package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode"

	"ecs/internal/hostlist"
	"ecs/internal/task"
	"ecs/internal/text/textfile"
)

// maxHostsFile is in bytes. It leaves room for many comments beside the longest list.
const maxHostsFile = 4 << 20

// ReadHosts returns the entries in the values of a flag. A value is a list, or @ and the name of a file with a list.
func ReadHosts(values ...string) (entries []string, err error) {
	for _, value := range values {
		if name, ok := strings.CutPrefix(value, "@"); ok {
			if value, err = readHostsFile(name); err != nil {
				return nil, err
			}
		} else if strings.HasPrefix(value, "\xff\xfe") || strings.HasPrefix(value, "\xfe\xff") {
			// Without its zero bytes, a part of a comment could be taken for a host.
			return nil, errors.New("the list is in UTF-16, which a shell cannot pass on: name its file instead, as in @hosts.txt")
		}
		entries = append(entries, splitHosts(value)...)
	}
	return entries, nil
}

func readHostsFile(name string) (string, error) {
	f, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(textfile.NewReader(f), maxHostsFile+1))
	switch {
	case len(text) > maxHostsFile:
		return "", fmt.Errorf("%s has more than %d MiB, which is too much for an allowlist", name, maxHostsFile>>20)
	case slices.Contains(text, 0):
		return "", fmt.Errorf("%s has zero bytes, so it is binary, or UTF-16 without a byte-order mark: save it as UTF-8", name)
	}
	return string(text), err
}

// splitHosts splits a list at commas and white space. It drops comments from # to the end of their line, byte-order
// marks, and the quotes that spreadsheets add.
func splitHosts(text string) (entries []string) {
	for line := range strings.FieldsFuncSeq(text, func(c rune) bool { return c == '\n' || c == '\r' }) {
		line, _, _ = strings.Cut(line, "#")
		entries = append(entries, strings.FieldsFunc(line, func(c rune) bool { return unicode.IsSpace(c) || strings.ContainsRune(",\"\ufeff", c) })...)
	}
	return entries
}

// AllowedHosts checks the values of --allow-host, and returns their entries as the cluster stores them.
// network is the value of --network, if any.
func AllowedHosts(values []string, network string) ([]string, error) {
	if len(values) > 0 && network != "" && network != string(task.NetworkHosts) {
		return nil, fmt.Errorf("--allow-host can't be used with --network %s: leave out --network to reach only the named hosts", network)
	}
	entries, err := ReadHosts(values...)
	if err != nil {
		return nil, fmt.Errorf("--allow-host: %w", err)
	}
	for i, entry := range entries {
		entries[i] = WithoutValue(entry) // a flag whose value was left out takes the next argument, which may be a secret
	}
	list, err := hostlist.Parse(entries)
	if err != nil {
		return nil, fmt.Errorf("--allow-host: %w", err)
	}
	return list.Strings(), nil
}
