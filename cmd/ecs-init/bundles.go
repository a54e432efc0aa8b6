package main

import (
	"errors"
	"io"
	"os"
	"strconv"
	"syscall"

	"ecs/agent/runtime/container/initwire"
)

// maxBundle is many times the size of all public roots.
const maxBundle = 8 << 20

// writeBundles does what initwire.StartRequest.Bundles describes. The process must have become the program's user, because the
// copies would otherwise reveal files that the program may not read.
func writeBundles(paths []string) error {
	for i, path := range paths {
		to, err := os.OpenFile(initwire.OwnBundle(i), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
		if err == nil {
			added := initwire.Authority
			if appendFile(to, path) != nil { // the program may create it later, and until then needs the ordinary roots
				added = initwire.Bundle
			}
			err = errors.Join(appendFile(to, initwire.Dir+"/"+added), to.Close())
		}
		if err != nil {
			return badFile("copy the certificates of "+strconv.Quote(path)+" to /dev/shm", err)
		}
	}
	return nil
}

// appendFile copies a regular file, and a line break that it may lack.
func appendFile(to *os.File, path string) error {
	from, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer from.Close()
	info, err := from.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxBundle {
		return syscall.EINVAL
	}
	if _, err = io.CopyN(to, from, info.Size()); err == nil {
		_, err = to.WriteString("\n")
	}
	return err
}
