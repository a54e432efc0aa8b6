package calls

import (
	"os"
	"reflect"
	"slices"
	"syscall"
	"testing"
	"unicode/utf8"

	"ecs/internal/sandbox"
)

func TestAProcessIsDescribedAsTheKernelKnowsIt(t *testing.T) {
	p, exists := new(processTable).describe(os.Getpid())
	if !exists || p.Parent != os.Getppid() || p.Group != syscall.Getpgrp() || p.UID != os.Getuid() || p.Threads < 2 || p.Memory < 1<<20 || p.Argv[0] != os.Args[0] {
		t.Errorf("got %+v for this process", p)
	}
	want := sandbox.Process{Parent: 7, UID: 33, State: "Z", Threads: 1, Argv: []string{"[a: b]"}}
	if got := parseProcess("Name:\ta: b\nState:\tZ (zombie)\nPPid:\t7\nUid:\t33\t0\t0\t0\nThreads:\t1\n", ""); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func FuzzParseProcess(f *testing.F) {
	f.Add("Name:\tsh\nVmRSS:\t  12 kB\n", "sh\x00-c\x00\xe8\xaa")
	f.Fuzz(func(t *testing.T, status, commandLine string) {
		p := parseProcess(status, commandLine)
		if p.Memory < 0 || len(p.Argv) == 0 || slices.ContainsFunc(p.Argv, func(arg string) bool { return !utf8.ValidString(arg) }) {
			t.Errorf("got %+v", p)
		}
	})
}
