package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"ecs/agent/runtime/container/initwire"
)

// identity is the user that the program runs as.
type identity struct {
	uid, gid int
	groups   []int
	home     string
}

// maxID is the greatest user or group id, as in Docker.
const maxID = 1<<31 - 1

var (
	errReserved = errors.New("this id is reserved")
	errRange    = errors.New("ids go from 0 to 2147483647")
)

// accounts are the container's users and groups. The files are read once.
type accounts struct {
	passwd, group table
	reserved      int // PID 1's user and group, which no program may have
}

func openAccounts(passwd, group string) accounts {
	return accounts{openTable(passwd), openTable(group), initwire.ReservedID}
}

// find resolves "", name, uid, name:group or uid:gid like Docker: an explicit group
// replaces all groups from the files, a number needs no entry, and the primary group is also a supplementary group.
// It can be called once.
func (a accounts) find(spec string, further []string) (identity, error) {
	user, wantGroup, _ := strings.Cut(spec, ":")
	who := identity{home: "/"}
	number, notNumber := strconv.Atoi(user)
	var name string
	err := a.passwd.lines(func(f []string) bool {
		if len(f) < 4 {
			return false
		}
		uid, err1 := strconv.Atoi(f[2])
		gid, err2 := strconv.Atoi(f[3])
		byNumber := (user == "" || notNumber == nil) && uid == number
		if err1 != nil || err2 != nil || f[0] == "" || !byNumber && (notNumber == nil || user == "" || f[0] != user) {
			return false
		}
		name, who.uid, who.gid = f[0], uid, gid
		if len(f) > 5 {
			who.home = f[5]
		}
		return true
	})
	switch {
	case err != nil:
		return who, err
	case name == "" && user != "" && notNumber != nil:
		return who, errors.New("no such user in /etc/passwd")
	case name == "":
		who.uid = number
	}
	if err := who.resolveGroups(name, wantGroup, further, a.group); err != nil {
		return who, err
	}
	if !slices.Contains(who.groups, who.gid) {
		// Otherwise the user could leave the group by running a setgid program, and so bypass a file mode that denies
		// access to the group.
		who.groups = append(who.groups, who.gid)
	}
	return who, who.check(a.reserved)
}

// resolveGroups finds the explicit group, or otherwise the groups that the user is a
// member of, and the further ones.
func (i *identity) resolveGroups(user, explicit string, further []string, group table) error {
	found := map[string]int{}
	err := group.lines(func(f []string) bool {
		if len(f) < 3 {
			return false
		}
		gid, err := strconv.Atoi(f[2])
		if err != nil || f[0] == "" {
			return false
		}
		if _, ok := found[f[0]]; !ok {
			found[f[0]] = gid
		}
		if explicit == "" && user != "" && len(f) > 3 && slices.Contains(strings.Split(f[3], ","), user) {
			i.groups = append(i.groups, gid)
		}
		return false
	})
	if err != nil {
		return err
	}
	byName := func(name string) (int, error) {
		if gid, err := strconv.Atoi(name); err == nil {
			return gid, nil
		}
		if gid, ok := found[name]; ok {
			return gid, nil
		}
		return 0, fmt.Errorf("no such group in /etc/group: %q", name)
	}
	if explicit != "" {
		if i.gid, err = byName(explicit); err != nil {
			return err
		}
	}
	for _, name := range further {
		gid, err := byName(name)
		if err != nil {
			return err
		}
		i.groups = append(i.groups, gid)
	}
	return nil
}

func (i *identity) check(reserved int) error {
	for _, id := range append([]int{i.uid, i.gid}, i.groups...) {
		if id < 0 || id > maxID {
			return fmt.Errorf("id %d: %w", id, errRange)
		}
		if id == reserved {
			return fmt.Errorf("id %d: %w", id, errReserved)
		}
	}
	return nil
}

// These limits apply to /etc/passwd and /etc/group, in bytes. The rest of a longer file or line is ignored, so that
// neither can keep a container busy or use up its memory.
const (
	maxTable = 64 << 20
	maxLine  = 1 << 20
)

// table is a file with one entry per line. A short file is read completely when it is
// opened.
type table struct {
	path string
	in   *bufio.Reader // nil: the file does not exist
	err  error
}

// openTable opens a file, which stays open until the program is executed.
func openTable(path string) table {
	// The image may have something else there, such as a pipe, which would block.
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if errors.Is(err, os.ErrNotExist) {
		return table{}
	} else if err != nil {
		return table{err: err}
	}
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return table{err: errors.Join(fmt.Errorf("%s is not a regular file", path), f.Close())}
	}
	t := table{path: path, in: bufio.NewReader(io.LimitReader(f, maxTable))}
	_, _ = t.in.Peek(t.in.Size()) // an error will be returned by the next read too
	return t
}

// lines calls found with the fields of each line until it returns true. A missing file
// has no lines.
func (t table) lines(found func(fields []string) bool) error {
	if t.in == nil {
		return t.err
	}
	for {
		line, err := t.nextLine()
		if text := strings.TrimSpace(string(line)); text != "" && found(strings.Split(text, ":")) {
			return nil
		}
		if err == io.EOF {
			return nil
		} else if err != nil {
			return fmt.Errorf("read %s: %w", t.path, err)
		}
	}
}

// nextLine returns about maxLine bytes of the next line at most. The result is valid until the next call.
func (t table) nextLine() ([]byte, error) {
	line, err := t.in.ReadSlice('\n')
	if err == bufio.ErrBufferFull {
		line = slices.Clone(line)
	}
	for err == bufio.ErrBufferFull {
		var more []byte
		more, err = t.in.ReadSlice('\n')
		if len(line) < maxLine {
			line = append(line, more...)
		}
	}
	return line, err
}
