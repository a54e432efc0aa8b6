package auth

import (
	"bufio"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// checkInterval is the minimum time between two checks of the file for changes. It
	// is only checked while requests come.
	checkInterval = time.Second
	// maxHtpasswd limits the size of the file, in bytes.
	maxHtpasswd = 8 << 20
)

// Htpasswd is an htpasswd file with bcrypt, $apr1$ or SHA-crypt hashes. It is read again
// when it changes. Its methods may be called concurrently.
type Htpasswd struct {
	path      string
	log       atomic.Pointer[slog.Logger] // nil: changes of the file are not logged
	checking  atomic.Bool                 // true while a request checks whether the file changed
	nextCheck time.Time                   // when to check again; only the request that set checking may use it
	table     atomic.Pointer[passwords]
}

// passwords is one version of the file.
type passwords struct {
	users map[string]hash // by API key
	// repeated are the numbers of lines whose key is already in an earlier line. They are
	// ignored, as Apache httpd and nginx do.
	repeated []int
	info     os.FileInfo
}

// NewHtpasswd reads the file at path. The error names invalid lines, but not their
// content.
func NewHtpasswd(path string) (*Htpasswd, error) {
	h := &Htpasswd{path: path}
	p, bad, err := readPasswords(path)
	if err == nil {
		err = bad
	}
	if err != nil {
		return nil, err
	}
	h.table.Store(p)
	return h, nil
}

// logTo sets the logger for changes of the file, unless it was set before.
func (h *Htpasswd) logTo(log *slog.Logger) {
	if h.log.CompareAndSwap(nil, log) {
		h.table.Load().warnOfRepeated(h.path, log)
	}
}

// warnOfRepeated logs the ignored lines. One may have been appended to change a secret.
func (p *passwords) warnOfRepeated(path string, log *slog.Logger) {
	if len(p.repeated) > 0 {
		log.Warn("the htpasswd file has several lines for the same key; only the first is used", "path", path, "ignored_lines", p.repeated)
	}
}

// current returns the content of the file. If the file is damaged, its valid lines are
// used, or the previous version if there are none, so that nobody loses access. An empty
// file is valid and has no keys.
func (h *Htpasswd) current() *passwords {
	p := h.table.Load()
	if !h.checking.CompareAndSwap(false, true) {
		return p // another request is checking the file
	}
	defer h.checking.Store(false)
	now := time.Now()
	if now.Before(h.nextCheck) {
		return p
	}
	h.nextCheck = now.Add(checkInterval)
	info, err := os.Stat(h.path)
	if err == nil && os.SameFile(info, p.info) && info.ModTime().Equal(p.info.ModTime()) && info.Size() == p.info.Size() {
		return p
	}
	log := h.log.Load()
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	changed, bad, err := readPasswords(h.path)
	if err != nil {
		log.Error("cannot use the htpasswd file; the previous version stays in use", "path", h.path, "err", err)
		return p
	}
	if len(changed.users) == 0 && recentlyChanged(changed.info.ModTime(), now) {
		return p // an editor may be writing it
	}
	if bad != nil {
		log.Warn("the htpasswd file has invalid lines, which are ignored", "path", h.path, "err", bad)
	}
	log.Info("htpasswd file read again", "path", h.path, "keys", len(changed.users))
	changed.warnOfRepeated(h.path, log)
	h.table.Store(changed)
	return changed
}

// recentlyChanged reports whether an editor may still be writing the file.
func recentlyChanged(at, now time.Time) bool {
	age := now.Sub(at)
	return age >= 0 && age < checkInterval
}

// readPasswords reads the file. bad names its invalid lines. err means that the whole
// file can't be used.
func readPasswords(path string) (p *passwords, bad, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, fmt.Errorf("read htpasswd file: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, nil, fmt.Errorf("read htpasswd file %s: %w", path, err)
	}
	if info.Size() > maxHtpasswd {
		return nil, nil, fmt.Errorf("htpasswd file %s has %d bytes, the maximum is %d", path, info.Size(), maxHtpasswd)
	}
	p = &passwords{users: make(map[string]hash), info: info}
	var faults []error
	lines := bufio.NewScanner(f)
	for number := 1; lines.Scan(); number++ {
		text := strings.TrimSpace(lines.Text())
		if text == "" || strings.HasPrefix(text, "#") {
			continue
		}
		key, text, _ := strings.Cut(text, ":")
		text, _, _ = strings.Cut(text, ":") // nginx allows name:hash:comment
		h, err := parseFileHash(text)
		if err == nil && key == "" {
			err = errors.New("the key is missing")
		}
		if err != nil {
			faults = append(faults, fmt.Errorf("htpasswd file %s, line %d: %w", path, number, err))
			continue
		}
		if _, known := p.users[key]; known {
			p.repeated = append(p.repeated, number)
			continue
		}
		p.users[key] = h
	}
	if err := lines.Err(); err != nil {
		return nil, nil, fmt.Errorf("read htpasswd file %s: %w", path, err)
	}
	bad = errors.Join(faults...)
	if len(p.users) == 0 && bad != nil {
		return nil, nil, errors.Join(fmt.Errorf("htpasswd file %s has no valid line", path), bad)
	}
	return p, bad, nil
}
