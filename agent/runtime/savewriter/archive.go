package savewriter

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/internal/tarfile"
	"ecs/internal/tarfile/sparse"
)

const (
	xattrRecord = "SCHILY.xattr."
	capability  = "security.capability"
	// maxXattrBytes limits the total size of one file's extended attributes. Linux has the same limit for a single
	// value, and for the list of a file's attribute names.
	maxXattrBytes = 64 << 10
)

// archive writes entries to a tar.
type archive struct {
	from   Source
	out    *sparse.Writer
	opener *opener
	// buffer is scratch space for reading files. Its length is at least maxXattrBytes, because extended attributes are
	// read into it too.
	buffer []byte
	// hardLinkTarget checks whether an entry is a hard link to a file that is already in the archive. If so, it returns
	// that file's path, and the entry is written as a hard link to it. Otherwise it returns "".
	hardLinkTarget func(*entry) (string, error)
	disk           tarfile.Footprint
	// size adds up the entries as they are written, and enforces the limit on a layer's size. The earlier scan of the
	// files checks the same limit, but does not count extended attributes.
	size layerSize
}

func (a *archive) add(ctx context.Context, e *entry) (err error) {
	h := &tar.Header{
		// PAX is the only tar format that keeps fractions of a second. Build tools need them to compare file times.
		Format:   tar.FormatPAX,
		Typeflag: tar.TypeReg,
		Name:     e.path,
		Mode:     int64(e.stat.Mode & 0o7777),
		ModTime:  time.Unix(e.stat.Mtim.Unix()),
	}
	if e.kind() != 0 {
		h.Uid, h.Gid = a.from.UIDs.inside(e.stat.Uid), a.from.GIDs.inside(e.stat.Gid)
	}
	h.Linkname, err = a.hardLinkTarget(e)
	switch {
	case err != nil:
		return err
	case e.isRegular(), e.isDir():
		return a.addOpened(ctx, e, h)
	case h.Linkname != "":
		h.Typeflag = tar.TypeLink
		return a.writeHeader(e, h, nil, 0)
	}
	switch e.kind() {
	case unix.S_IFIFO:
		h.Typeflag = tar.TypeFifo
	case unix.S_IFCHR, unix.S_IFBLK:
		h.Typeflag = tar.TypeChar
		h.Devmajor = int64(unix.Major(e.stat.Rdev))
		h.Devminor = int64(unix.Minor(e.stat.Rdev))
		if e.kind() == unix.S_IFBLK {
			h.Typeflag = tar.TypeBlock
		}
	case unix.S_IFLNK:
		n, err := unix.Readlinkat(e.handle, "", a.buffer)
		if err != nil {
			return unreadable(e.path, err)
		}
		h.Typeflag, h.Linkname = tar.TypeSymlink, string(a.buffer[:n])
	}
	return a.writeHeader(e, h, nil, 0)
}

// writeHeader writes the tar header of an entry. The parameter data describes the byte ranges of the file that are not
// holes. The caller writes the content of those ranges after the header.
func (a *archive) writeHeader(e *entry, h *tar.Header, data sparse.Map, xattrBytes int) error {
	if err := a.size.addBytes(e, max(data.OnDisk(), int64(xattrBytes))); err != nil {
		return err
	}
	if size := a.from.OnDisk; size != nil {
		size.Data += a.disk.Add("/"+e.path, data.OnDisk())
		size.Holes = sparse.AddHoles(size.Holes, data.Holes(h.Size))
	}
	return a.out.WriteFileHeader(h, data)
}

// addOpened opens a directory or a regular file, and writes it to the archive with its extended attributes.
func (a *archive) addOpened(ctx context.Context, e *entry, h *tar.Header) error {
	f, err := a.opener.open(ctx, e)
	if err != nil {
		return err
	}
	defer f.Close()
	var data sparse.Map
	switch {
	case h.Linkname != "":
		h.Typeflag = tar.TypeLink
	case e.isRegular():
		h.Size = e.stat.Size
		data, err = findData(ctx, f, e)
	default:
		h.Typeflag, h.Name = tar.TypeDir, h.Name+"/"
	}
	if err != nil {
		return err
	}
	// The extended attributes, which include the file's capabilities, are written for every hard link too. A container
	// engine calls chown on each link that it unpacks, which clears the file's capabilities. The engine can restore
	// them only if the link's header has them.
	xattrBytes, err := a.addXattrs(int(f.Fd()), e, h)
	if err == nil {
		err = a.writeHeader(e, h, data, xattrBytes)
	}
	if err != nil {
		return err
	}
	return copyData(ctx, a.out, f, e, data, a.buffer)
}

// addXattrs puts the file's capabilities and its "user.*" attributes into the header, and returns their size in bytes.
//
// When unpacked image layers are merged (Source.Unpacked), addXattrs also adds the file's ACLs, because the merged
// layer must be equivalent to the originals. It omits the ACLs if a user namespace remaps user IDs, because it does not
// translate the IDs inside an ACL.
//
// All other attributes are left out. Some are specific to the machine, such as SELinux labels. Others have a special
// meaning to overlayfs, which would act on them when the saved layer is mounted.
func (a *archive) addXattrs(fd int, e *entry, h *tar.Header) (bytes int, err error) {
	n, err := unix.Flistxattr(fd, nil)
	if n == 0 || errors.Is(err, unix.ENOTSUP) {
		return 0, nil
	}
	n, err = unix.Flistxattr(fd, a.buffer[:maxXattrBytes])
	if err != nil {
		return 0, unreadable(e.path, err)
	}
	h.PAXRecords = map[string]string{}
	for name := range strings.SplitSeq(string(a.buffer[:n]), "\x00") {
		if a.from.Unpacked != nil && name == a.from.overlayXattrPrefix()+"metacopy" {
			return 0, dependsOnOtherLayer(e.path)
		}
		isACL := a.from.Unpacked != nil && a.from.UIDs == nil && strings.HasPrefix(name, "system.posix_acl_")
		isUserAttribute := strings.HasPrefix(name, "user.") && !strings.HasPrefix(name, "user.overlay.")
		if name != capability && !isACL && !isUserAttribute {
			continue
		}
		n, err = unix.Fgetxattr(fd, name, a.buffer[:maxXattrBytes])
		if err != nil {
			return 0, unreadable(e.path, err)
		}
		bytes += len(name) + n
		if bytes > maxXattrBytes || strings.Contains(name, "=") {
			return 0, fmt.Errorf(
				`%w: the extended attributes of %s have more than %d bytes, or "=" in a name: remove them`,
				runtime.ErrCannotSave, quoted(e.path), maxXattrBytes)
		}
		value := a.buffer[:n]
		if name == capability {
			value = a.from.UIDs.capabilityInside(value)
		}
		h.PAXRecords[xattrRecord+name] = string(value)
	}
	return bytes, nil
}
