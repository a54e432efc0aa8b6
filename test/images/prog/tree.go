package main

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// notInImages are the paths that every container gets anew.
var notInImages = []string{"/.ecs", "/.dockerenv", "/dev", "/proc", "/sys", "/etc/hosts", "/etc/hostname", "/etc/resolv.conf", "/etc/mtab"}

// tree prints a line for each of the container's files, with all that an image has to preserve.
func tree([]string) error {
	out, first := bufio.NewWriter(os.Stdout), map[[2]uint64]string{}
	err := filepath.WalkDir("/", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || path == "/":
			return err
		case slices.Contains(notInImages, path) && d.IsDir():
			return fs.SkipDir
		case slices.Contains(notInImages, path):
			return nil
		}
		line, err := describe(path, first)
		out.WriteString(line)
		return err
	})
	return errors.Join(err, out.Flush())
}

// describe returns the line of a file, or none for a socket or device. first has the first name of each regular file.
func describe(path string, first map[[2]uint64]string) (string, error) {
	info, err := os.Lstat(path)
	if err != nil || info.Mode()&(fs.ModeSocket|fs.ModeDevice) != 0 {
		return "", err
	}
	st := info.Sys().(*syscall.Stat_t)
	line := fmt.Sprintf("%q %s %d:%d", path, info.Mode(), st.Uid, st.Gid)
	if info.Mode()&fs.ModeSymlink != 0 {
		target, err := os.Readlink(path)
		return fmt.Sprintf("%s -> %q\n", line, target), err
	}
	if !info.Mode().IsRegular() {
		return line + "\n", nil
	}
	if name := first[[2]uint64{st.Dev, st.Ino}]; name != "" {
		return fmt.Sprintf("%s = %q\n", line, name), nil
	}
	first[[2]uint64{st.Dev, st.Ino}] = path
	for _, name := range []string{capabilityXattr, userXattr} {
		value := make([]byte, 64)
		if n, err := syscall.Getxattr(path, name, value); err == nil {
			line += fmt.Sprintf(" %s=%x", name, value[:n])
		}
	}
	if at := info.ModTime().UnixNano(); at < chosenTimes { // gVisor has its own idea of when a write happened
		line += fmt.Sprint(" time=", at)
	}
	content, err := os.ReadFile(path)
	return fmt.Sprintf("%s %d bytes, %08x\n", line, len(content), crc32.ChecksumIEEE(content)), err
}

// isInVolume reports whether a file is in a volume that Docker Engine has mounted. When the engine copies an image's
// files there, it loses holes, the times of directories, and the hard links of symbolic links and named pipes.
func isInVolume(path string) bool {
	var top, parent syscall.Stat_t
	err := errors.Join(syscall.Stat("/", &top), syscall.Stat(filepath.Dir(path), &parent))
	return err == nil && parent.Dev != top.Dev || volumeOf(path) != ""
}

// inodes DIR... prints what tree leaves out about the files below the directories: the number of names of each file,
// the first of them, whether the file is sparse, and the times that mutate has given to directories.
func inodes(roots []string) (err error) {
	out, first := bufio.NewWriter(os.Stdout), map[[2]uint64]string{}
	visit := func(path string, d fs.DirEntry, err error) error {
		var st syscall.Stat_t
		if err = errors.Join(err, syscall.Lstat(path, &st)); err != nil || d.Type() == fs.ModeSocket {
			return err
		}
		inVolume := isInVolume(path)
		if d.IsDir() {
			if !inVolume && !slices.Contains(roots, path) && st.Mtim.Nano() < chosenTimes {
				fmt.Fprintf(out, "%q time=%d\n", path, st.Mtim.Nano())
			}
			return nil
		}
		inode := [2]uint64{st.Dev, st.Ino}
		if first[inode] == "" {
			first[inode] = path
		}
		if inGVisor() {
			st.Nlink = 0 // gVisor goes on counting a name that was deleted.
		}
		hasHoles := !inVolume && st.Size >= largeHole && st.Blocks*512 < st.Size
		fmt.Fprintf(out, "%q is %q, names=%d, holes=%t\n", path, first[inode], st.Nlink, hasHoles)
		return nil
	}
	for _, root := range roots {
		err = errors.Join(err, filepath.WalkDir(root, visit))
	}
	return errors.Join(err, out.Flush())
}
