package output

import (
	"hash/maphash"
	"io"
	"io/fs"
	"os"

	"ecs/cmd/ecsctl/internal/cli"
)

// lastAttempt is a stdout that is to hold the bytes of a task's last attempt and no others, although it gets the
// output of every attempt as it appears.
//
// When another attempt begins, a file is cut back to where the output began. A pipe can't take bytes back, so the new
// attempt has to repeat them, and only what follows them is passed on.
type lastAttempt struct {
	stdout, stderr io.Writer
	start          extent // of stdout, before the first byte was printed

	printed digest // what stdout holds
	// repeated is the beginning of the current attempt's output, up to the length of printed. It is nil while stdout
	// holds exactly that output.
	repeated *digest
}

// digest stands for some bytes that are too many to keep.
type digest struct {
	length int64
	hash   maphash.Hash
}

func (d *digest) add(p []byte) {
	d.length += int64(len(p))
	_, _ = d.hash.Write(p) // it never fails
}

// extent is how far a file has been written.
type extent struct {
	size int64 // -1 unless it is a regular file
	own  int64 // how many bytes this command has written to it
}

// holdsBytes reports whether somebody may read later what is written to a stream. A terminal and the null device are
// character devices on all systems.
func holdsBytes(stream io.Writer) bool {
	info, err := cli.FileOf(stream).Stat()
	return err != nil || info.Mode()&fs.ModeCharDevice == 0
}

// Write takes the next bytes of the current attempt.
func (l *lastAttempt) Write(p []byte) (int, error) {
	news := l.skipRepeated(p)
	if len(news) == 0 {
		return len(p), nil
	}
	if l.printed.length == 0 {
		l.start = l.measure()
	}
	l.printed.add(news)
	_, err := l.stdout.Write(news)
	return len(p), err
}

// skipRepeated returns the part of p that continues what stdout holds. That is nothing if the attempts differ.
func (l *lastAttempt) skipRepeated(p []byte) []byte {
	if l.repeated == nil {
		return p
	}
	known := min(int64(len(p)), l.printed.length-l.repeated.length)
	l.repeated.add(p[:known])
	if l.repeated.length < l.printed.length || l.repeated.hash.Sum64() != l.printed.hash.Sum64() {
		return nil
	}
	l.repeated = nil
	return p[known:]
}

// isExact reports whether stdout holds exactly what the current attempt has written.
func (l *lastAttempt) isExact() bool { return l.repeated == nil }

// restart prepares for the output of another attempt. It reports whether it has removed output from a file.
func (l *lastAttempt) restart() bool {
	if l.printed.length == 0 {
		return false
	}
	if l.takeBack() {
		l.printed, l.repeated = digest{}, nil
		return true
	}
	l.repeated = new(digest)
	l.repeated.hash.SetSeed(l.printed.hash.Seed())
	return false
}

// takeBack removes what was printed, if stdout is a file that nobody else has written to meanwhile. It reports whether
// it has done so.
func (l *lastAttempt) takeBack() bool {
	now := l.measure()
	if now.size < 0 || now.size-l.start.size != now.own-l.start.own {
		return false
	}
	file := cli.FileOf(l.stdout)
	if _, err := file.Seek(l.start.size, io.SeekStart); err != nil {
		return false
	}
	err := file.Truncate(l.start.size)
	if err != nil { // the file may be one that can only be appended to
		_, _ = file.Seek(0, io.SeekEnd) // the first seek has worked
	}
	return err == nil
}

// measure returns the present extent of stdout. After 2>&1, it includes stderr.
func (l *lastAttempt) measure() extent {
	info, err := cli.FileOf(l.stdout).Stat()
	if err != nil || !info.Mode().IsRegular() {
		return extent{size: -1}
	}
	now := extent{size: info.Size(), own: cli.Written(l.stdout)}
	other, err := cli.FileOf(l.stderr).Stat()
	if err == nil && os.SameFile(info, other) {
		now.own += cli.Written(l.stderr)
	}
	return now
}
