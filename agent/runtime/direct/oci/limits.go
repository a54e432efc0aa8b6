package oci

import (
	"encoding/json"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

const shmDir = "/dev/shm"

// Limits holds the resource limits of a container, in the units of Docker's API. All values must be positive.
// Containers that copy their configuration from the same Reference can have different limits.
type Limits struct {
	Memory, MemorySwap  int64 // Both are in bytes. MemorySwap limits the sum of memory and swap.
	CPUShares, NanoCPUs int64
	Pids                int64
	Shm                 int64 // Shm is the size of /dev/shm in bytes.
}

// child returns the named field if it is an object, and otherwise nil.
func (o object) child(name string) (child object) {
	_ = json.Unmarshal(o[name], &child)
	return child
}

// number returns the named field if it is an integer, and otherwise 0.
func (o object) number(name string) (n int64) {
	_ = json.Unmarshal(o[name], &n)
	return n
}

// withLimit returns a copy of o in which the named limit of a cgroup controller has the given value. It never adds a
// limit that o lacks, because Docker omits the limits that the kernel does not support. An example is the swap limit on
// some machines (see verifyPlatformContainerResources in Docker's source).
func (o object) withLimit(controller, name string, value int64) object {
	limits := o.child(controller)
	if limits.number(name) <= 0 {
		return o
	}
	return o.with(controller, limits.with(name, value))
}

// withLimits returns a copy of c with the limits l. It sets them as Docker does (see WithResources and withMounts in
// Docker's daemon/oci_linux.go). The configuration is the same for cgroup v1 and v2, because the OCI runtime converts
// the values.
func (c config) withLimits(l Limits) *config {
	if r := c.linux.child("resources"); r != nil {
		c.linux = c.linux.with("resources", r.
			withLimit("memory", "limit", l.Memory).
			withLimit("memory", "swap", l.MemorySwap).
			withLimit("cpu", "shares", l.CPUShares).
			withLimit("cpu", "quota", l.NanoCPUs*r.child("cpu").number("period")/1e9).
			withLimit("pids", "limit", l.Pids))
	}
	c.mounts = slices.Clone(c.mounts)
	for i, m := range c.mounts {
		if m.text("destination") == shmDir {
			options := slices.DeleteFunc(m.options(), func(option string) bool { return strings.HasPrefix(option, "size=") })
			c.mounts[i] = m.with("options", append(options, "size="+strconv.FormatInt(l.Shm, 10)))
		}
	}
	return &c
}

// checkLimits checks that this package sets resource limits in the same way as Docker, and returns an Unsupported error
// if not. It is given the limits from which Docker has generated the configuration c. If the two agree, applying those
// limits to c again changes nothing.
func (c *config) checkLimits(original Limits) error {
	ours := c.withLimits(original)
	if len(c.linux.child("resources").child("unified")) > 0 || !sameJSON(c.linux, ours.linux) || !sameJSON(c.mounts, ours.mounts) {
		return Unsupported("the engine sets the limits of its containers in a way that this release of the agent does not know")
	}
	return nil
}

// sameJSON reports whether a and b have the same JSON encoding, apart from the order of fields.
func sameJSON(a, b any) bool {
	var values [2]any
	for i, value := range []any{a, b} {
		text, _ := json.Marshal(value)
		_ = json.Unmarshal(text, &values[i])
	}
	return reflect.DeepEqual(values[0], values[1])
}
