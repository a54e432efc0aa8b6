package sandbox

import "slices"

// These are the last arguments of the code interpreter's own processes.
const (
	InterpreterMark = "ecs-interpreter"
	kernelMark      = "ecs-kernel"
)

// HasWork reports whether the end of a sandbox's processes would cut off work of its user. These processes do not count:
//   - those of the start command, which runs again in the next container
//   - the code interpreter and its kernels, which report the loss of their variables themselves
//   - the program at helperPath, which serves file calls and watches
//   - those that have ended, and have not been reaped yet
func HasWork(all []Process, helperPath string) bool {
	return slices.ContainsFunc(all, func(p Process) bool {
		hasEnded := p.State == "Z" && p.Threads <= 1
		if p.OnStart || hasEnded {
			return false
		}
		if len(p.Argv) == 0 {
			return true
		}
		last := p.Argv[len(p.Argv)-1]
		isOwn := p.Argv[0] == helperPath || last == InterpreterMark || last == kernelMark
		// A child that a kernel has forked has the kernel's arguments, but does not lead its group.
		return !isOwn || last == kernelMark && p.PID != p.Group
	})
}
