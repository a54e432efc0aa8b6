package check

import (
	"strings"
	"testing"
	"time"
)

// arrived replaces what was read of the stdout of the task that ran.
func arrived(h *History, output, err string) {
	f := &h.Fetches[0]
	f.Size, f.Got, f.Err = len(output), Digest([]byte(output)), err
}

// with adds a fault that has lasted from one second to another.
func with(h *History, f Fault, begin, end time.Duration) {
	f.Kind, f.Bit, f.Begin, f.End = "new", "seen", begin*time.Second, end*time.Second
	h.Faults = append(h.Faults, f)
}

// truncate makes the record of the task that ran say that only this much of its output is kept.
func truncate(h *History, kept string) {
	_, hash, _ := strings.Cut(Digest([]byte(kept)), "-")
	everywhere(h, 0, func(r *Record) { r.Stdout, r.Truncated, r.Kept = "4-"+hash, true, len(kept) })
	arrived(h, kept, "")
}

// expire makes the second task end in the queue at 6 s, with a recorded time that is off by jump.
func expire(h *History, jump time.Duration) {
	h.Tasks["k2"] = Task{Key: "k2", Queue: time.Hour}
	h.Ops[4], h.Ops[5], h.Lives = h.Ops[3], h.Ops[3], h.Lives[:2]
	everywhere(h, 1, func(r *Record) {
		r.Outcome, r.Attempts = queueExpired, nil
		r.Submitted = h.HealedAt.Add(-35 * time.Second)
		r.Finished = r.Submitted.Add(time.Second + jump)
	})
}

func TestAFaultExcusesOnlyWhatItCauses(t *testing.T) {
	// The last attempt of t1 is on p2, from 16 s to 18 s.
	spoiled := func(h *History) { with(h, Fault{Target: "p2", Damages: true, Spoils: "t1"}, 36, 37) }
	full := func(h *History) { with(h, Fault{Target: "p2", LosesOutput: true}, 17, 20) }
	jumped := func(h *History, by, begin, end time.Duration) {
		with(h, Fault{Target: "c2", Leader: true, Jump: by}, begin, end)
	}
	shiftEnd := func(h *History, by time.Duration) {
		everywhere(h, 0, func(r *Record) { r.Finished = r.Finished.Add(by) })
	}
	for _, tt := range []struct {
		name, want string
		change     func(h *History)
	}{
		{"damaged output is refused", "", func(h *History) { spoiled(h); arrived(h, "", "output_lost") }},
		{"damaged output breaks off", "", func(h *History) { spoiled(h); arrived(h, "ab", "unexpected EOF") }},
		{"damaged output is wrong", "S10", func(h *History) { spoiled(h); arrived(h, "abcx", "") }},
		{"damaged output is wrong before an error", "S10", func(h *History) { spoiled(h); arrived(h, "ax", "unexpected EOF") }},
		{"damaged output is too long", "S10", func(h *History) { spoiled(h); arrived(h, "abcde", "") }},
		{"damaged output ends silently", "S10", func(h *History) { spoiled(h); arrived(h, "ab", "") }},
		{"other output was damaged", "S10", func(h *History) {
			with(h, Fault{Target: "p2", Damages: true, Spoils: "t2"}, 36, 37)
			arrived(h, "", "output_lost")
		}},
		{"a read fails during the faults", "", func(h *History) { h.Fetches[0].Early = true; arrived(h, "a", "timeout") }},
		{"a read is wrong during the faults", "S10", func(h *History) { h.Fetches[0].Early = true; arrived(h, "x", "timeout") }},
		{"a full disk truncates", "", func(h *History) { full(h); truncate(h, "ab") }},
		{"a full disk changes bytes", "S10 S10", func(h *History) { full(h); truncate(h, "ax") }},
		{"truncated without a fault", "S10", func(h *History) { truncate(h, "ab") }},
		{"truncated before the disk was full", "S10", func(h *History) {
			with(h, Fault{Target: "p2", LosesOutput: true}, 36, 37)
			truncate(h, "ab")
		}},
		{"a damaged node finds damage", "", func(h *History) {
			h.Faults[1].Damages, h.Alarms = true, []Alarm{{Kind: FoundDamage, Node: "c1"}}
		}},
		{"an end by a clock that is ahead", "", func(h *History) { jumped(h, 3*time.Hour, 17, 20); shiftEnd(h, 3*time.Hour) }},
		{"a late end after such a jump", "L1", func(h *History) { jumped(h, 3*time.Hour, 17, 20); shiftEnd(h, 3*time.Hour+time.Minute) }},
		{"a placement by a clock that is behind", "", func(h *History) {
			jumped(h, -2*time.Hour, 16, 17)
			everywhere(h, 0, func(r *Record) { r.Attempts[1].Placed = r.Attempts[1].Placed.Add(-2 * time.Hour) })
		}},
		{"a jump ends the time in the queue", "", func(h *History) { jumped(h, 2*time.Hour, 6, 7); expire(h, 2*time.Hour) }},
		{"that time ends early", "S11", func(h *History) { jumped(h, 2*time.Hour, 6, 7); expire(h, 0) }},
	} {
		h := good()
		tt.change(h)
		var got []string
		for _, v := range All(h, Floor{}) {
			got = append(got, v.Rule)
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s: got %v, want %q", tt.name, All(h, Floor{}), tt.want)
		}
	}
}

func TestDamageMustHaveBeenFound(t *testing.T) {
	if got := All(good(), Floor{Found: 1}); len(got) != 1 || got[0].Rule != "floor" {
		t.Errorf("got %v, want a violation of the floor", got)
	}
}
