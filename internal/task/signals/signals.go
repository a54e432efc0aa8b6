// Package signals converts signals from and to the names that images and callers use.
package signals

import (
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// The real-time signals that programs may use, as numbered by the C libraries.
const (
	firstRealTime = 34
	lastRealTime  = 64
)

// Parse reads a signal as the engine does: a number, or a name in any case with or without
// SIG, such as "TERM" or "SIGRTMIN+3".
func Parse(text string) (syscall.Signal, bool) {
	name := strings.TrimPrefix(strings.ToUpper(text), "SIG")
	if n, err := strconv.Atoi(name); err == nil {
		return syscall.Signal(n), n > 0 && n <= lastRealTime
	}
	for start, base := range map[string]int{"RTMIN": firstRealTime, "RTMAX": lastRealTime} {
		rest, realTime := strings.CutPrefix(name, start)
		if !realTime {
			continue
		}
		n, err := strconv.Atoi(rest)
		if rest != "" && (err != nil || rest[0] != '+' && rest[0] != '-') {
			return 0, false
		}
		n += base
		return syscall.Signal(n), n >= firstRealTime && n <= lastRealTime
	}
	s := unix.SignalNum("SIG" + name)
	return s, s != 0
}

// Name returns a signal's name, such as "SIGTERM" or "SIGRTMIN+3", or SIG and its number if
// it has none.
func Name(s syscall.Signal) string {
	if name := unix.SignalName(s); name != "" {
		return name
	}
	if s > firstRealTime && s <= lastRealTime {
		return "SIGRTMIN+" + strconv.Itoa(int(s)-firstRealTime)
	}
	return "SIG" + strconv.Itoa(int(s))
}
