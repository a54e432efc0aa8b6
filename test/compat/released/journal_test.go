package released

import (
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"

	"ecs/agent/journal"
	"ecs/proto/api"
)

// checkJournals expects a record in the agents' journals for every task that was running.
func (r release) checkJournals(t *testing.T, dir string) {
	var got, want []string
	for _, task := range readJSON[[]api.Task](t, r, "tasks.json") {
		if task.State == api.StateRunning {
			want = append(want, task.ID+" of "+task.Owner)
		}
	}
	for _, name := range []string{"a1", "a2"} {
		_, left := openJournal(t, filepath.Join(dir, name, "data"))
		for _, record := range left.Records {
			got = append(got, string(record.AttemptID.Task)+" of "+record.Owner)
		}
	}
	slices.Sort(got)
	if slices.Sort(want); len(want) == 0 || !slices.Equal(got, want) {
		t.Errorf("got records for %q, want %q", got, want)
	}
}

func openJournal(t *testing.T, data string) (*journal.Journal, journal.Left) {
	t.Helper()
	j := journal.New(filepath.Join(data, "journal"), slog.New(slog.DiscardHandler))
	left, err := j.Load()
	if err != nil || left.Refused > 0 || left.Lease.Epoch == 0 {
		t.Fatalf("got the lease %+v and %d refused records: %v", left.Lease, left.Refused, err)
	}
	return j, left
}

// reboot makes an agent's journal that of an earlier boot, also on the machine that has recorded
// it. The containers that it names are gone, as after a reboot.
func reboot(t *testing.T, data string) {
	t.Helper()
	j, left := openJournal(t, data)
	left.Lease.Boot = "an earlier boot"
	if err := errors.Join(j.SetLease(left.Lease), j.Close()); err != nil {
		t.Fatal(err)
	}
}
