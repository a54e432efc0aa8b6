package check

import (
	"maps"
	"slices"
	"time"
)

// Kinds of Step.
const (
	Write  = "write"  // a command that creates or removes files
	List   = "list"   // a command that reads all files
	Pause  = "pause"  // a request to pause
	Paused = "paused" // the sandbox said that a request had paused it
	Ended  = "ended"  // the sandbox said that it had finished, although nobody had cancelled it
)

// Sandbox is what its only client has seen of a sandbox.
type Sandbox struct {
	ID       string
	Lease    time.Duration
	Steps    []Step          // one after the other
	Attempts map[int]Attempt // by number, as they were last seen
	Err      string          // why it could not be paused, resumed and read after the faults
}

// Step is one call to a sandbox.
type Step struct {
	Kind, Result string
	Call, Return time.Duration
	Attempt      int // the sandbox's latest
	// Files has the hashes of files by their names, and "" for one that a Write removes. No name is created twice.
	Files map[string]string
}

// Pauses counts what has happened to the sandboxes of a run.
type Pauses struct {
	Resumed  int // answered pauses after which the files were compared
	Moved    int // those of them that were resumed on another agent
	Survived int // pauses without success after which the same container has answered a command
	Lost     int // containers that have ended without being saved
}

// CountPauses returns how much the checks of sandboxes could judge.
func CountPauses(h *History) Pauses { return new(report).sandboxes(h, Floor{}) }

// sandboxes checks S22 to S24. S5 covers sandboxes like other tasks.
func (r *report) sandboxes(h *History, floor Floor) (n Pauses) {
	for _, box := range h.Sandboxes {
		m := &sandboxModel{Sandbox: box, r: r, h: h, count: &n, files: map[string]string{}, versions: []map[string]string{{}}, unsure: map[string][]string{}}
		for _, s := range box.Steps {
			m.step(s)
		}
		if box.Err != "" {
			r.add("S22", "sandbox %s cannot be used after the faults: %s", box.ID, box.Err)
		}
	}
	if n.Resumed < floor.Pauses || n.Survived < floor.FailedPauses {
		r.add("floor", "%d pauses were resumed, and sandboxes ran on after %d that failed; want %d and %d", n.Resumed, n.Survived, floor.Pauses, floor.FailedPauses)
	}
	return n
}

// sandboxModel follows the steps of a sandbox, and knows which files it must have.
type sandboxModel struct {
	Sandbox
	r     *report
	h     *History
	count *Pauses

	files  map[string]string
	unsure map[string][]string // what writes without an answer may have done to a file, however late
	// versions has the files of the last certain save, and all since. A pause or a move that has failed may have saved any of them.
	versions []map[string]string
	saved    bool // at least once
	lost     bool // a container was lost since the files were last read

	attempt  int
	alive    time.Duration // when its container was last known to run
	paused   bool          // a pause of this attempt was answered
	failed   bool          // a pause has not succeeded since the last command
	mayPause bool          // a pause had no answer, so it may be carried out at any time
	pausedOn string        // the agent of the last answered pause, until the files are compared
}

func (m *sandboxModel) step(s Step) {
	if s.Result != OK {
		for name, sum := range s.Files {
			m.unsure[name] = append(m.unsure[name], sum)
		}
		m.failed = m.failed || s.Kind == Pause
		m.mayPause = m.mayPause || s.Kind == Pause && s.Result == Unknown
		return
	}
	if s.Attempt != m.attempt || s.Kind == Ended {
		m.endAttempt(s)
	}
	switch s.Kind {
	case Write:
		m.answered(s)
		maps.Copy(m.files, s.Files)
		m.versions = append(m.versions, maps.Clone(m.files))
	case List:
		m.answered(s)
		m.compare(s)
	case Pause, Paused:
		m.pause(s)
	case Ended:
		if m.saved {
			m.r.add("S22", "sandbox %s had saved files, and has ended by %s", m.ID, s.Return)
		}
	}
}

// endAttempt notes whether a container was saved or lost.
func (m *sandboxModel) endAttempt(next Step) {
	switch a := m.Attempts[m.attempt]; {
	case m.paused || a.Saved:
		if m.saved = true; !m.lost {
			m.versions = []map[string]string{maps.Clone(m.files)}
		}
	case m.attempt > 0:
		m.count.Lost++
		m.lost = true
		// The shortest lease can also end while agents look for a leader.
		if !slices.ContainsFunc(m.h.Faults, func(f Fault) bool {
			return (f.Target == a.Node || f.Leader && m.Lease <= lease) && f.Begin < next.Return && f.End+m.Lease > m.alive
		}) {
			m.r.add("S24", "sandbox %s: attempt %d on %s ended as %s after %s without being saved, and no fault explains that", m.ID, m.attempt, a.Node, a.Outcome, m.alive)
		}
	}
	m.attempt, m.paused, m.failed = next.Attempt, false, false
}

func (m *sandboxModel) answered(s Step) {
	if m.paused {
		m.r.add("S23", "sandbox %s: attempt %d answered a command at %s, after its pause", m.ID, m.attempt, s.Return)
	} else if m.failed {
		m.count.Survived++
	}
	m.alive, m.failed = s.Call, false
}

func (m *sandboxModel) pause(s Step) {
	if m.paused {
		return
	}
	if s.Kind == Paused && !m.mayPause {
		m.r.add("S24", "sandbox %s: attempt %d was paused by %s, although every request for that was refused", m.ID, m.attempt, s.Return)
	}
	m.paused, m.pausedOn = true, m.Attempts[m.attempt].Node
	for _, l := range m.h.Lives {
		if l.Task == m.ID && l.Attempt == m.attempt && l.Last > s.Return {
			m.r.add("S23", "sandbox %s: attempt %d on %s was paused by %s and lived until %s", m.ID, m.attempt, l.Node, s.Return, l.Last)
		}
	}
}

// differences returns the names of the files that are not as wanted.
func (m *sandboxModel) differences(got, want map[string]string) []string {
	names := maps.Clone(want)
	maps.Copy(names, got)
	return slices.DeleteFunc(sorted(names), func(name string) bool { return got[name] == want[name] || slices.Contains(m.unsure[name], got[name]) })
}

func (m *sandboxModel) compare(s Step) {
	allowed := []map[string]string{m.files}
	if m.lost {
		allowed = m.versions
	}
	if !slices.ContainsFunc(allowed, func(want map[string]string) bool { return len(m.differences(s.Files, want)) == 0 }) {
		m.r.add("S22", "sandbox %s: in attempt %d at %s, these files are missing, changed or surplus: %v", m.ID, m.attempt, s.Return, m.differences(s.Files, allowed[0]))
	}
	m.files, m.lost = maps.Clone(s.Files), false // a file that was read must be saved too
	if m.pausedOn != "" {
		m.count.Resumed++
		if m.pausedOn != m.Attempts[m.attempt].Node {
			m.count.Moved++
		}
	}
	m.pausedOn = ""
}
