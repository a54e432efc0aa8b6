package savewriter

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
)

// nobody is the id that Linux shows inside a user namespace if a file's owner has no id in that namespace.
const nobody = 65534

// IDMap translates the host's user or group ids to the ids in a container. A nil IDMap leaves all ids unchanged.
type IDMap []idRange

type idRange struct{ inside, outside, length uint32 }

// ParseIDMap parses /proc/PID/uid_map or gid_map of a process in another user namespace.
func ParseIDMap(text string) (IDMap, error) {
	var m IDMap
	for line := range strings.Lines(text) {
		var r idRange
		if _, err := fmt.Sscan(line, &r.inside, &r.outside, &r.length); err != nil {
			return nil, fmt.Errorf("read the range of ids %q: %w", line, err)
		}
		m = append(m, r)
	}
	return m, nil
}

func (m IDMap) inside(id uint32) int {
	if m == nil {
		return int(id)
	}
	for _, r := range m {
		if id >= r.outside && id-r.outside < r.length {
			return int(r.inside + id - r.outside)
		}
	}
	return nobody
}

// capabilityInside returns a file's capabilities as the container sees them.
//
// If capabilities are set inside a user namespace, Linux stores them together with the host's id of that namespace's
// root user. On another machine, that id would make the capabilities ineffective. So capabilityInside removes the id if
// it belongs to the container's root. This converts the value from revision 3 to revision 2 of Linux's format
// (vfs_ns_cap_data in include/uapi/linux/capability.h).
func (m IDMap) capabilityInside(value []byte) []byte {
	const revisionAt, rootAt = 3, 20
	isRevision3 := len(value) == rootAt+4 && value[revisionAt] == 3
	if !isRevision3 || m.inside(binary.LittleEndian.Uint32(value[rootAt:])) != 0 {
		return value
	}
	value = slices.Clone(value[:rootAt])
	value[revisionAt] = 2
	return value
}
