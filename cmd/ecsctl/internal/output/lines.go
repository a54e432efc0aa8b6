package output

import "bytes"

// recentBytes is the minimum number of trailing bytes that a lastLines keeps.
const recentBytes = 1 << 20

// lastLines finds the last n lines of a text of any length that is written to it. The last line need
// not end with a newline.
type lastLines struct {
	n       int
	at      int64   // the offset of the next byte
	starts  []int64 // of the latest lines; at least n+1 of them, if there are as many
	midLine bool
	recent  []byte // the most recently written bytes
}

// Write implements io.Writer.
func (l *lastLines) Write(p []byte) (int, error) {
	if len(l.recent) > 2*recentBytes {
		l.recent = append(l.recent[:0], l.recent[len(l.recent)-recentBytes:]...)
	}
	l.recent = append(l.recent, p...)
	for line := range bytes.Lines(p) {
		if !l.midLine {
			l.starts = append(l.starts, l.at)
		}
		l.at, l.midLine = l.at+int64(len(line)), line[len(line)-1] != '\n'
	}
	if older := len(l.starts) - 1 - l.n; older > l.n {
		l.starts = append(l.starts[:0], l.starts[older:]...)
	}
	return len(p), nil
}

// found reports whether something comes before the last lines, so that they are known to be whole.
func (l *lastLines) found() bool { return l.n == 0 || len(l.starts) > l.n }

// start returns the offset of the last lines.
func (l *lastLines) start() int64 {
	if l.n == 0 || len(l.starts) == 0 {
		return l.at
	}
	return l.starts[max(0, len(l.starts)-l.n)]
}

// text returns the last lines, unless they are too long to be kept.
func (l *lastLines) text() (_ []byte, ok bool) {
	if length := l.at - l.start(); length <= int64(len(l.recent)) {
		return l.recent[len(l.recent)-int(length):], true
	}
	return nil, false
}
