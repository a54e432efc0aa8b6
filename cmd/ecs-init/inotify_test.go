package main

import (
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestWatchesDoNotUseTheInotifyInstancesOfRoot(t *testing.T) {
	users, _ := os.ReadFile("/proc/self/uid_map")
	text, _ := os.ReadFile("/proc/sys/fs/inotify/max_user_instances")
	quota, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil || quota > 1024 || os.Getuid() != 0 || !strings.Contains(string(users), "4294967295") {
		t.Skip("this needs root, all user ids, and a small quota")
	}
	runtime.LockOSThread() // the thread ends with the test
	for i := range quota + 1 {
		fd, err := openInotify()
		if err != nil || unix.Geteuid() != 0 {
			t.Fatalf("instance %d: got %v, and the user %d", i, err, unix.Geteuid())
		}
		defer unix.Close(fd)
	}
}
