package templates

import "testing"

func TestTheLogOfAStepHasNoLoginOfAURL(t *testing.T) {
	s := Step{Type: "RUN", Args: []string{"git clone 'https://ann:token@git.example/a' https://git.example/@b"}}
	if got, want := s.String(), "RUN git clone 'https://***@git.example/a' https://git.example/@b"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestParenthesesAloneAreNoPattern(t *testing.T) {
	for pattern, want := range map[string]string{"app/(auth)": "/app/(auth)", "app/@(a|b)/c": "/app", "app/(auth)/*.js": "/app/(auth)"} {
		if got, _ := fixedPart(pattern); got != want {
			t.Errorf("%s: got %s, want %s", pattern, got, want)
		}
	}
}
