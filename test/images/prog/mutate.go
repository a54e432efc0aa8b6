package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	capabilityXattr, userXattr = "security.capability", "user.note"
	// chosenTimes is above the times of modification that mutate sets, in nanoseconds.
	chosenTimes = 1e18
	// deepest keeps paths short enough for an image.
	deepest = 1000
	// leftAlone is the owner of files that are not changed again.
	leftAlone = 7
	// largeHole is the size of a sparse file whose hole has to survive. When overlayfs copies a file of the image, it
	// fills up to 1 MiB after each piece of data.
	largeHole = 4 << 20
	// keepDirectories is a variable. If it is set, no directory is renamed.
	keepDirectories = "KEEP_DIRECTORIES"
	// volumes is a variable that lists directories. They are treated as volumes of Docker Engine even if they are not
	// mounted, as in a resumed sandbox with large holes.
	volumes = "VOLUMES"
)

// names are few, so that deleted ones come back.
var names = []string{"a", "b", "c", "d", "e", ".hidden", "with space", "line\nbreak", "ünï", "\xff\xfe", strings.Repeat("long", 30)}

// mutate SEED COUNT DIR... makes that many random changes below the directories. It needs Docker's default capabilities.
func mutate(args []string) error { return change(args, io.Discard, false) }

// trace is like mutate, but also makes large holes, and prints the result of each try. It leaves out the long name,
// because overlayfs cannot move a directory of the image if its path has more than 256 bytes.
func trace(args []string) error {
	names = names[:len(names)-1]
	out := bufio.NewWriter(os.Stdout)
	return errors.Join(change(args, out, true), out.Flush())
}

func change(args []string, results io.Writer, largeHoles bool) error {
	var seed, count uint64
	if _, err := fmt.Sscan(strings.Join(args, " "), &seed, &count, new(string)); err != nil {
		return err
	}
	m := mutator{Rand: rand.New(rand.NewPCG(seed, 0)), roots: args[2:]}
	m.inGVisor = inGVisor()
	changes := m.changes()
	if largeHoles {
		changes = append(changes, func() error { return os.Truncate(m.file(), largeHole) })
	}
	var last error
	// Many choices make no sense, such as a hard link into a volume, and the kernel refuses them.
	for tries := uint64(0); count > 0; tries++ {
		if tries > 100_000 {
			return fmt.Errorf("nearly all changes fail: %w", last)
		}
		if tries%10 == 0 {
			if err := m.look(); err != nil {
				return err
			}
		}
		chosen := m.IntN(len(changes))
		last = changes[chosen]()
		result := fmt.Sprint(last)
		if m.inGVisor && last != nil {
			result = "failed" // If several errors apply, gVisor's choice depends on what it has cached.
		}
		fmt.Fprintf(results, "%d: %q\n", chosen, result)
		if last == nil {
			count--
		}
	}
	return nil
}

func inGVisor() bool {
	_, err := os.Stat("/proc/sentry-meminfo")
	return err == nil
}

type mutator struct {
	*rand.Rand
	inGVisor bool
	roots    []string
	found    map[fs.FileMode][]string // by type; it may be outdated
}

func (m *mutator) look() (err error) {
	m.found = map[fs.FileMode][]string{}
	for _, root := range m.roots {
		err = errors.Join(err, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			if err == nil && path != root {
				m.found[d.Type()] = append(m.found[d.Type()], path)
			}
			return err
		}))
	}
	return err
}

// one returns "", for which every call fails, if there is no choice or if it has become a link.
func (m *mutator) one(lists ...[]string) string {
	all := slices.Concat(lists...)
	if len(all) == 0 {
		return ""
	}
	path := all[m.IntN(len(all))]
	if resolved, _ := filepath.EvalSymlinks(filepath.Dir(path)); resolved != filepath.Dir(path) {
		return ""
	}
	if st := new(syscall.Stat_t); syscall.Lstat(path, st) == nil && st.Uid == leftAlone {
		return ""
	}
	return path
}

func (m *mutator) ofType(kind fs.FileMode, more ...string) string {
	path := m.one(m.found[kind], more)
	if info, err := os.Lstat(path); err != nil || info.Mode().Type() != kind {
		return ""
	}
	return path
}

func (m *mutator) file() string { return m.ofType(0) }
func (m *mutator) dir() string  { return m.ofType(fs.ModeDir) }

func (m *mutator) anything() string {
	return m.one(m.found[0], m.found[fs.ModeDir], m.found[fs.ModeSymlink], m.found[fs.ModeNamedPipe])
}

// place returns a path for something new. Now and then it deletes something to get one.
func (m *mutator) place() string {
	if m.IntN(8) == 0 {
		path := m.anything()
		// If the file is missing, RemoveAll opens its parent. That blocks if the parent is now a named pipe.
		if _, err := os.Lstat(path); err == nil {
			_ = os.RemoveAll(path) // after an error, making the new one fails
		}
		return path
	}
	dir := m.ofType(fs.ModeDir, m.roots...)
	if dir == "" || len(dir) > deepest {
		return ""
	}
	return filepath.Join(dir, names[m.IntN(len(names))])
}

// write writes some bytes, often after a hole.
func (m *mutator) write(path string, flags int) error {
	f, err := os.OpenFile(path, os.O_WRONLY|flags, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(fmt.Append(nil, m.Uint64()), m.Int64N(1<<m.IntN(20)))
	return errors.Join(err, f.Close())
}

func (m *mutator) link() error {
	file := m.one(m.found[0], m.found[fs.ModeSymlink], m.found[fs.ModeNamedPipe])
	if isInVolume(file) {
		file = m.file()
	}
	if m.inGVisor { // it would show a later change under only one of the names
		if err := os.Lchown(file, leftAlone, -1); err != nil {
			return err
		}
	}
	return withinVolume(os.Link, file, m.place())
}

// withinVolume calls do, which links or renames a file, unless that would cross the border of a volume.
func withinVolume(do func(from, to string) error, from, to string) error {
	if volumeOf(from) != volumeOf(to) {
		return syscall.EXDEV
	}
	return do(from, to)
}

// volumeOf returns the directory of the variable volumes that contains a path, or "".
func volumeOf(path string) string {
	for dir := range strings.FieldsSeq(os.Getenv(volumes)) {
		if strings.HasPrefix(path, dir+"/") {
			return dir
		}
	}
	return ""
}

func (m *mutator) rename(path string) error {
	info, err := os.Lstat(path)
	if err == nil && info.IsDir() && os.Getenv(keepDirectories) != "" {
		return errors.ErrUnsupported
	}
	return withinVolume(os.Rename, path, m.place())
}

func (m *mutator) setTime(path string) error {
	return os.Chtimes(path, time.Now(), time.Unix(0, m.Int64N(chosenTimes)))
}

func (m *mutator) changes() []func() error {
	create := func() error { return m.write(m.place(), os.O_CREATE|os.O_EXCL) }
	mkdir := func() error { return os.Mkdir(m.place(), 0o755) }
	all := []func() error{create, create, create, create, mkdir, mkdir, mkdir, m.link, m.link,
		func() error { return m.write(m.file(), 0) },
		func() error { return os.Truncate(m.file(), m.Int64N(3)) },
		func() error { return os.Remove(m.anything()) },
		func() error { return m.rename(m.anything()) },
		func() error { return m.rename(m.dir()) },
		func() error {
			return os.Symlink(m.one([]string{"/", "/etc/passwd", "../../../..", "missing", m.anything()}), m.place())
		},
		func() error { return os.Lchown(m.anything(), m.IntN(3)*1000, m.IntN(3)*100) },
		func() error { return syscall.Chmod(m.file(), m.Uint32N(0o10000)) },
		func() error { return syscall.Chmod(m.dir(), m.Uint32N(0o10000)) },
		func() error { return m.setTime(m.file()) },
		func() error { return m.setTime(m.dir()) },
		func() error { return syscall.Setxattr(m.file(), capabilityXattr, fileCapability(m.IntN(31)), 0) },
		func() error { return syscall.Setxattr(m.file(), userXattr, fmt.Append(nil, m.Uint32()), 0) },
	}
	if !m.inGVisor { // gVisor keeps sockets and named pipes in its memory
		all = append(all, func() error { return syscall.Mknod(m.place(), syscall.S_IFSOCK|0o644, 0) })
		all = append(all, func() error { return syscall.Mkfifo(m.place(), 0o640) })
	}
	return all
}
