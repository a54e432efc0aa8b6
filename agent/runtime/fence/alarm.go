package fence

import (
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Boottime returns the time since the machine booted (CLOCK_BOOTTIME). Containers' deadlines are times on this clock.
func Boottime() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &now); err != nil {
		// Every Linux since 2.6.39 has this clock. Falling back to another clock would make the deadlines wrong.
		panic(err)
	}
	return time.Duration(now.Nano())
}

// alarm is a timer on CLOCK_BOOTTIME. That clock keeps running while the machine is suspended, and cannot be set.
type alarm struct{ file *os.File }

func newAlarm() (*alarm, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_BOOTTIME, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("make a timer on CLOCK_BOOTTIME: %w", err)
	}
	return &alarm{os.NewFile(uintptr(fd), "alarm")}, nil
}

// set makes the alarm fire at t. It replaces the time that was set before.
func (a *alarm) set(t time.Duration) error {
	raw, err := a.file.SyscallConn()
	if err != nil {
		return err
	}
	// The time must be at least 1 ns, because 0 would disable the timer.
	at := &unix.ItimerSpec{Value: unix.NsecToTimespec(max(int64(t), 1))}
	controlErr := raw.Control(func(fd uintptr) {
		err = unix.TimerfdSettime(int(fd), unix.TFD_TIMER_ABSTIME, at, nil)
	})
	if controlErr != nil {
		return controlErr
	}
	return err
}

// wait blocks until the alarm fires. After the alarm has been closed, wait returns os.ErrClosed.
func (a *alarm) wait() error {
	var times [8]byte
	_, err := a.file.Read(times[:])
	return err
}

func (a *alarm) close() { a.file.Close() }
