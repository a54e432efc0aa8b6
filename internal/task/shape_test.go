package task

import "testing"

// TestShapesDiffer compares values of the same field. test/fields checks which fields belong to the shape.
func TestShapesDiffer(t *testing.T) {
	base := Spec{Image: "docker.io/library/busybox:1", Command: []string{"echo"}, CapAdd: []string{"CHOWN", "KILL"}}.WithDefaults(V2, true)
	was := base.Shape()
	for name, change := range map[string]func(*Spec){
		"capabilities":     func(s *Spec) { s.CapAdd = []string{"CHOWN"} },
		"no capability":    func(s *Spec) { s.CapAdd = nil },
		"more than a name": func(s *Spec) { s.CapAdd = []string{"CHOWN", "KILL", "SETUID"} },
	} {
		s := base
		if change(&s); s.Shape() == was || s.Shape().Hash() == was.Hash() {
			t.Errorf("%s: the shape is the same", name)
		}
	}
	for name, change := range map[string]func(*Spec){
		"default shm": func(s *Spec) { s.Resources.Shm = s.Resources.Memory },
		"caps' order": func(s *Spec) { s.CapAdd = []string{"KILL", "CHOWN"} },
	} {
		s := base
		if change(&s); s.Shape() != was || s.Shape().Hash() != was.Hash() {
			t.Errorf("%s: the shape differs", name)
		}
	}
	if got := was.Caps(); len(got) != 2 || got[0] != "CHOWN" || got[1] != "KILL" {
		t.Errorf("capabilities: got %v", got)
	}
}
