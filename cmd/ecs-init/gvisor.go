package main

import (
	"bytes"
	"errors"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
)

// inGVisor is true in a container whose kernel is gVisor.
var inGVisor = os.Getenv(initwire.GVisorEnv) != ""

// ownClock returns Hello.Clock. The clock of a gVisor sandbox begins at its start.
func ownClock() time.Duration {
	if inGVisor {
		return max(1, boottime())
	}
	return 0
}

// hideEnvironment overwrites the environment that the kernel has placed after the only argument. gVisor lets
// every user read it in /proc/1/environ, and the agent recognises init only by the nonce
// in it. Go has a copy of the variables, but not of the arguments (runtime.goargs).
func hideEnvironment() error {
	text, err := os.ReadFile("/proc/self/environ")
	if err != nil {
		return err
	}
	name := os.Args[0]
	memory := unsafe.Slice((*byte)(unsafe.Add(unsafe.Pointer(unsafe.StringData(name)), len(name)+1)), len(text))
	if !bytes.Equal(memory, text) {
		return errors.New("it does not follow the arguments")
	}
	clear(memory)
	return nil
}

// namedPipe returns the ends of a pipe that had a name for a moment. gVisor refuses to change the mode of
// other pipes.
func namedPipe() (ends [2]int, err error) {
	const name = "/dev/shm/.ecs-pipe"
	if err := unix.Mkfifo(name, 0o600); err != nil {
		return ends, err
	}
	if ends[0], err = unix.Open(name, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0); err != nil {
		return ends, err
	}
	ends[1], err = unix.Open(name, unix.O_WRONLY|unix.O_CLOEXEC, 0)
	return ends, errors.Join(err, unix.SetNonblock(ends[0], false), unix.Unlink(name))
}
