package initwire

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
)

func (o StartRequest) append(b []byte) []byte {
	b = putStrings(putStrings(b, o.Argv), o.Env)
	b = putStrings(putBytes(putBytes(b, o.Workdir), o.User), o.Groups)
	b = putBools(b, o.TTY != nil)
	if o.TTY != nil {
		b = o.TTY.append(b)
	}
	b = putBytes(append(b, byte(o.Stdin)), o.Input)
	b = binary.AppendUvarint(b, uint64(len(o.Files)))
	for _, f := range o.Files {
		b = putBytes(putInt(putBytes(b, f.Path), int64(f.Mode)), f.Content)
	}
	b = binary.AppendUvarint(b, uint64(len(o.Rlimits)))
	for _, r := range o.Rlimits {
		b = putInt(putInt(putInt(b, int64(r.Resource)), int64(r.Soft)), int64(r.Hard))
	}
	b = putInt(putInt(b, int64(o.RunLimit)), int64(o.Lease))
	b = putInt(putInt(putInt(b, int64(o.OOMScoreAdj)), int64(o.Caps)), int64(o.Umask))
	b = putInt(putInt(b, int64(o.StopSignal)), int64(o.Grace))
	b = putBools(b, o.Unpack, o.Helper != nil, len(o.Directories) > 0, o.AllowSetuid, o.Anywhere, len(o.Bundles) > 0,
		o.Resumed)
	if h := o.Helper; h != nil {
		b = putInt(putBytes(putBools(b, h.Idle), h.Nonce), h.Output)
	}
	if len(o.Directories) > 0 {
		b = putStrings(b, o.Directories)
	}
	if len(o.Bundles) > 0 {
		b = putStrings(b, o.Bundles)
	}
	return b
}

func (d *decoder) startRequest() StartRequest {
	o := StartRequest{Argv: d.strings(), Env: d.strings(), Workdir: d.string(), User: d.string(), Groups: d.strings()}
	var tty bool
	if d.bools(&tty); tty {
		o.TTY = &Size{d.size(), d.size()}
	}
	if o.Stdin = StdinMode(d.byte()); o.Stdin > StdinStream {
		d.failed = true
	}
	o.Input = d.bytes()
	for n := d.count(); n > 0 && !d.failed; n-- {
		o.Files = append(o.Files, File{Path: d.string(), Mode: d.uint32(), Content: d.bytes()})
	}
	for n := d.count(); n > 0 && !d.failed; n-- {
		o.Rlimits = append(o.Rlimits, Rlimit{int(d.int()), uint64(d.int()), uint64(d.int())})
	}
	o.RunLimit, o.Lease = d.duration(), d.duration()
	o.OOMScoreAdj, o.Caps, o.Umask = int(d.int()), uint64(d.int()), d.uint32()
	if len(d.rest) == 0 {
		return o // from an earlier agent: during an upgrade it starts containers with the new init
	}
	o.StopSignal, o.Grace = int(d.int()), d.duration()
	var helper, directories, bundles bool
	d.bools(&o.Unpack, &helper, &directories, &o.AllowSetuid, &o.Anywhere, &bundles, &o.Resumed)
	if helper {
		o.Helper = new(Helper)
		d.bools(&o.Helper.Idle)
		o.Helper.Nonce, o.Helper.Output = d.string(), d.offset()
	}
	if directories {
		o.Directories = d.strings()
	}
	if bundles {
		o.Bundles = d.strings()
	}
	return o
}

// OwnBundle returns the path of the copy of StartRequest.Bundles[i]. It is in memory, so that no saved image has it.
func OwnBundle(i int) string { return fmt.Sprintf("/dev/shm/.ecs-ca-%d.pem", i) }

func (d *decoder) uint32() uint32 {
	v := d.int()
	if v != int64(uint32(v)) {
		d.failed = true
		return 0
	}
	return uint32(v)
}

// AppendStartRequest appends an encoded start request, as the second stage of init gets it.
func AppendStartRequest(to []byte, o StartRequest) []byte { return o.append(to) }

// ParseStartRequest decodes a start request encoded by AppendStartRequest.
func ParseStartRequest(p []byte) (StartRequest, error) {
	d := decoder{rest: p}
	o := d.startRequest()
	if d.failed || len(d.rest) != 0 {
		return StartRequest{}, fmt.Errorf("start request of %d bytes: %w", len(p), errMalformed)
	}
	return o, nil
}

// capabilities are the names of capabilities by number.
var capabilities = [...]string{"CHOWN", "DAC_OVERRIDE", "DAC_READ_SEARCH", "FOWNER", "FSETID", "KILL",
	"SETGID", "SETUID", "SETPCAP", "LINUX_IMMUTABLE", "NET_BIND_SERVICE", "NET_BROADCAST", "NET_ADMIN",
	"NET_RAW", "IPC_LOCK", "IPC_OWNER", "SYS_MODULE", "SYS_RAWIO", "SYS_CHROOT", "SYS_PTRACE", "SYS_PACCT",
	"SYS_ADMIN", "SYS_BOOT", "SYS_NICE", "SYS_RESOURCE", "SYS_TIME", "SYS_TTY_CONFIG", "MKNOD", "LEASE",
	"AUDIT_WRITE", "AUDIT_CONTROL", "SETFCAP", "MAC_OVERRIDE", "MAC_ADMIN", "SYSLOG", "WAKE_ALARM",
	"BLOCK_SUSPEND", "AUDIT_READ", "PERFMON", "BPF", "CHECKPOINT_RESTORE"}

// OwnCaps are the capabilities that init's container needs in addition to those of its
// program. The last three create files in anybody's directory and give them to the program's user.
var OwnCaps = []string{"SETUID", "SETGID", "SETPCAP", "KILL", "CHOWN", "DAC_OVERRIDE", "FOWNER"}

// CapSet converts names, with or without "CAP_", to StartRequest.Caps.
func CapSet(names []string) (uint64, error) {
	var set uint64
next:
	for _, name := range names {
		for number, known := range capabilities {
			if strings.TrimPrefix(strings.ToUpper(name), "CAP_") == known {
				set |= 1 << number
				continue next
			}
		}
		return 0, fmt.Errorf("no such capability: %q", name)
	}
	return set, nil
}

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
