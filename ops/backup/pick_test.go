package backup

import (
	"strings"
	"testing"

	"ecs/internal/backupfile"
)

func TestNoBackupIsChosenByGuessing(t *testing.T) {
	all := []backupfile.Entry{
		{ID: "a3", Cluster: "A", Name: "blue", Key: "new"},
		{ID: "a2", Cluster: "A", Name: "blue", Key: "new"},
		{ID: "a1", Cluster: "A", Name: "blue", Key: "old"},
		{ID: "b1", Cluster: "B", Name: "red", Key: "shared"},
		{ID: "c1", Cluster: "C", Name: "\x1b[2J", Key: "shared"},
	}
	for _, tt := range []struct {
		key           string
		choice        Choice
		want, refusal string
	}{
		{key: "new", want: "a3"},
		{key: "new", choice: Choice{ID: "a2"}, want: "a2"},
		{key: "new", choice: Choice{ID: "a1"}, refusal: "another key"},
		{key: "new", choice: Choice{ID: "a9"}, refusal: "backup ls"},
		{key: "old", refusal: "--backup a1"},
		{key: "old", choice: Choice{ID: "a1"}, want: "a1"},
		{key: "wrong", refusal: "another key"},
		{key: "shared", refusal: `--backup c1 for the cluster "\x1b[2J"`},
		{key: "shared", choice: Choice{Cluster: "red"}, want: "b1"},
		{key: "shared", choice: Choice{Cluster: "C"}, want: "c1"},
	} {
		got, err := tt.choice.among(all, []string{tt.key})
		if err == nil && got[0].ID != tt.want || err != nil && (tt.want != "" || !strings.Contains(err.Error(), tt.refusal)) {
			t.Errorf("%+v: got %v, %v", tt, got, err)
		}
	}
}
