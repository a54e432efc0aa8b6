//go:build !linux

package doctor

// Checks returns no checks, because nodes run only on Linux.
func (Machine) Checks() []Check { return nil }
