package check

import "testing"

func TestVerdictsOnBackupsMustBeTrue(t *testing.T) {
	for _, tt := range []struct {
		rule   string
		change func(*Backups)
	}{
		{"", func(*Backups) {}},
		{"S27", func(b *Backups) { b.Verdicts[0].Untrue = "it was cut" }},
		{"L10", func(b *Backups) { b.Freed["b1"] = false }},
		{"floor", func(b *Backups) { b.Verdicts = b.Verdicts[:1] }},
		{"floor", func(b *Backups) { b.Replaced = 0 }},
	} {
		seen := &Backups{Verdicts: []Verdict{{By: Doctor}, {By: BackupTest}}, Replaced: 1,
			Freed: map[string]bool{"b1": true}}
		tt.change(seen)
		var r report
		r.backups(&History{Backups: seen})
		if len(r.all) != r.count[tt.rule] || tt.rule != "" && len(r.all) == 0 {
			t.Errorf("%+v: got %v, want violations of %q only", seen, r.all, tt.rule)
		}
	}
}
