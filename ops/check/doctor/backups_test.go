package doctor

import (
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
)

func TestBackupsAreJudged(t *testing.T) {
	stored := []api.Backup{{Time: time.Now().Add(-3 * time.Hour)}}
	for _, c := range []struct {
		want    Severity
		backups api.Backups
		says    string
	}{
		{OK, api.Backups{Stored: stored, Verified: true}, "the last one is 3h"},
		{Advice, api.Backups{Off: "no key", LastFile: stored[0].Time}, "to a file is 3h"},
		{Warning, api.Backups{Off: "no key"}, "there is none; no key"},
		{Warning, api.Backups{Stored: stored}, "not verified"},
		{Warning, api.Backups{Stored: stored, Verified: true, Missing: 2}, "missing or damaged: 2"},
		{Warning, api.Backups{Stored: []api.Backup{{LacksResults: true}}, Verified: true}, "lacks results"},
		{Fault, api.Backups{Stored: stored, Problem: "the disk is full"}, "the disk is full"},
		{Fault, api.Backups{Stored: stored, Unchecked: "no route"}, "unknown whether"},
		{Fault, api.Backups{Stored: stored, Verified: true, BatchesWithoutRecords: []string{"b1"}}, "batch b1"},
	} {
		got := backups(&c.backups)
		if len(got) != 1 || got[0].Severity != c.want || !strings.Contains(got[0].Detail, c.says) {
			t.Errorf("got %+v, want %s with %q", got, c.want, c.says)
		}
	}
}
