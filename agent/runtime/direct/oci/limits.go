package oci

import (
	"encoding/json"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

const shmDir = "/dev/shm"

// Limits are the settings in which the copies of a reference container may differ from it, in the units of the engine's API.
// All must be positive.
type Limits struct {
	Memory, MemorySwap  int64 // bytes; the second includes the first
	CPUShares, NanoCPUs int64
	Pids                int64
	Shm                 int64 // bytes
}

// child returns a member that is an object, or nil.
func (o object) child(name string) (child object) {
	_ = json.Unmarshal(o[name], &child)
	return child
}

// number returns a member that is an integer, or 0.
func (o object) number(name string) (n int64) {
	_ = json.Unmarshal(o[name], &n)
	return n
}

// withLimit returns a copy in which a limit of a controller has another value. It adds no limit, because the
// engine leaves out those that the kernel lacks, such as that on swap (moby, verifyPlatformContainerResources).
func (o object) withLimit(controller, name string, value int64) object {
	limits := o.child(controller)
	if limits.number(name) <= 0 {
		return o
	}
	return o.with(controller, limits.with(name, value))
}

// withLimits returns the configuration that the engine would have written for these limits (moby, WithResources
// and withMounts in daemon/oci_linux.go). It is the same for cgroup v1 and v2, because the OCI runtime converts it.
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

// checkLimits returns an Unsupported unless withLimits gives the same result as the engine, which has written
// this configuration for the limits own.
func (c *config) checkLimits(own Limits) error {
	ours := c.withLimits(own)
	if len(c.linux.child("resources").child("unified")) > 0 || !sameJSON(c.linux, ours.linux) || !sameJSON(c.mounts, ours.mounts) {
		return Unsupported("the engine sets the limits of its containers in a way that this release of the agent does not know")
	}
	return nil
}

// sameJSON compares what was read as JSON, whatever the order of its members is.
func sameJSON(a, b any) bool {
	var values [2]any
	for i, value := range []any{a, b} {
		text, _ := json.Marshal(value)
		_ = json.Unmarshal(text, &values[i])
	}
	return reflect.DeepEqual(values[0], values[1])
}
