package initwire

import "strconv"

// rlimits are the names of resource limits, as Docker uses them, by number (the kernel's
// include/uapi/asm-generic/resource.h, which amd64 and arm64 use).
var rlimits = [...]string{"cpu", "fsize", "data", "stack", "core", "rss", "nproc", "nofile", "memlock", "as", "locks",
	"sigpending", "msgqueue", "nice", "rtprio", "rttime"}

// RlimitNumber returns the number of a resource limit, or -1 for an unknown name.
func RlimitNumber(name string) int {
	for number, known := range rlimits {
		if name == known {
			return number
		}
	}
	return -1
}

// RlimitName returns the name of a resource limit.
func RlimitName(number int) string {
	if number < 0 || number >= len(rlimits) {
		return strconv.Itoa(number)
	}
	return rlimits[number]
}
