package spool

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"ecs/internal/task"
)

func TestOutputIsKeptAsLongAsTheRecordOfItsTask(t *testing.T) {
	dir := t.TempDir()
	open := func() *Spool {
		s, err := Open(dir, 1<<20, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := open()
	retentions := map[task.ID]time.Duration{"hour": time.Hour, "week": MaxAge, "live": time.Second}
	for id, retention := range retentions {
		for attempt, size := range []int{100, 2 * task.HeadBytes} { // in memory and in a file
			e := s.Create(task.AttemptID{Task: id, Attempt: attempt}, 1<<20)
			e.Stdout().Write(make([]byte, size))
			e.KeepFor(retention)
			if id != "live" {
				e.Finish()
			}
		}
	}
	has := func(s *Spool, id task.ID, attempt int) bool {
		err := s.Read(t.Context(), task.AttemptID{Task: id, Attempt: attempt}, Stdout, 0, 0, false, func(Chunk) error { return nil })
		if err != nil && !errors.Is(err, ErrLost) {
			t.Fatal(err)
		}
		return err == nil
	}
	check := func(s *Spool, age, oldest time.Duration, attempts []int, want map[task.ID]bool) {
		t.Helper()
		s.Expire(time.Now().Add(age), oldest)
		for id, want := range want {
			for _, attempt := range attempts {
				if got := has(s, id, attempt); got != want {
					t.Errorf("after %s, %s, attempt %d: got %v, want %v", age, id, attempt, got, want)
				}
			}
		}
	}
	check(s, time.Hour, MaxAge, []int{0, 1}, map[task.ID]bool{"hour": true, "week": true, "live": true})
	s.Abandon()
	s = open() // has what was finished in files
	check(s, 2*time.Hour, MaxAge, []int{1}, map[task.ID]bool{"hour": false, "week": true})
	check(s, 48*time.Hour, 24*time.Hour, []int{1}, map[task.ID]bool{"week": false})
	if entries, disk := s.Usage(); entries != 0 || disk != 0 {
		t.Errorf("%d entries with %d bytes are left", entries, disk)
	}
}
