package fence

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"ecs/internal/cgroup"
)

// Entry is a container that has to be ended at a deadline.
type Entry struct {
	ID string `json:"id"`
	// Cgroup is the directory under /sys/fs/cgroup whose processes are killed.
	Cgroup string `json:"cgroup"`
	// Deadline is the time since boot (CLOCK_BOOTTIME).
	Deadline time.Duration `json:"deadline"`
}

// ErrEnded means that the deadline of an entry has passed, or that it was killed. That
// can't be undone.
var ErrEnded = errors.New("the fence has ended it")

// ErrNone means that no fence is configured.
var ErrNone = errors.New("no fence is configured")

// MaxEntries is how many containers a fence can hold.
const MaxEntries = 4096

// Limits of a client's requests.
const (
	maxID              = 128
	maxPath            = 1024
	maxLine            = 64 << 10
	maxAnswer          = 8 << 20 // a list of every entry
	renewalsPerRequest = 256
)

// The operations of a request.
const (
	opAdd    = "add"
	opRenew  = "renew" // also used to check that the fence answers
	opRemove = "remove"
	opKill   = "kill"
	opList   = "list"
)

type request struct {
	Seq uint64 `json:"seq"`
	Op  string `json:"op"`
	Entry
	Renewals []renewal `json:"renewals,omitempty"`
}

type renewal struct {
	ID       string        `json:"id"`
	Deadline time.Duration `json:"deadline"`
}

// answer is the answer to a request. Answers may arrive in any order.
type answer struct {
	Seq   uint64 `json:"seq"`
	Error string `json:"error,omitempty"`
	Ended bool   `json:"ended,omitempty"` // the error is ErrEnded
	// Lost are renewed entries that the server does not have, or has ended.
	Lost []string `json:"lost,omitempty"`
	// Trouble is what prevents the fence from working.
	Trouble string  `json:"trouble,omitempty"`
	Entries []Entry `json:"entries,omitempty"`
}

// err returns the answer's error for the caller.
func (a answer) err() error {
	switch {
	case a.Ended && a.Error != "" && a.Error != ErrEnded.Error():
		return fmt.Errorf("%w (%s)", ErrEnded, strings.TrimSuffix(a.Error, ": "+ErrEnded.Error()))
	case a.Ended:
		return ErrEnded
	case a.Error != "":
		return errors.New(a.Error)
	}
	return nil
}

// check allows only cgroups below the top level of a hierarchy, because others must never
// be killed.
func (e Entry) check() error {
	rest, under := strings.CutPrefix(e.Cgroup, cgroup.Root+"/")
	switch {
	case e.ID == "" || len(e.ID) > maxID:
		return fmt.Errorf("the id has %d bytes: want 1 to %d", len(e.ID), maxID)
	case e.Deadline <= 0:
		return fmt.Errorf("deadline %s: want a time after the machine's start", e.Deadline)
	case len(e.Cgroup) > maxPath || !under || filepath.Clean(e.Cgroup) != e.Cgroup || !strings.Contains(rest, "/"):
		return fmt.Errorf("cgroup %.100q: want a directory below a hierarchy in %s", e.Cgroup, cgroup.Root)
	}
	return nil
}
