package hint

import (
	"strings"
	"testing"

	"ecs/proto/api"
)

func TestAMissingOutputDirectoryNamesTheFlag(t *testing.T) {
	for _, tt := range []struct {
		user, missing, stderr string
		want                  bool
	}{
		{"app", "/out", "mkdir: can't create directory '/out': Permission denied", true},
		{"app", "/data/Out", "mkdir: cannot create directory ‘/data’: Permission denied", true},
		{"app", "/data/out", "mkdir: can't create directory '/data/': Permission denied", true},
		{"app", "/My results", "PermissionError: [Errno 13] Permission denied: '/My results'", true},
		{"app", "/out", "sh: 1: cannot create /out/x: Directory nonexistent", true},
		{"", "/out", "bash: line 1: /out/x: No such file or directory", true},
		{"", "/out", "cat: /out: No such file or directory", false},
		{"app", "/out", "mkdir: can't create directory '/outer': Permission denied", false},
		{"app", "/out", "cat: /src/out/x: No such file or directory", false},
		{"app", "/out", "touch: /srv/x: Permission denied", false}, // it exists, so the flag would not help
	} {
		got := For(&api.Task{Outcome: api.OutcomeExited, ExitCode: new(1), ImageUser: tt.user,
			Spec: api.Spec{Outputs: []string{"/srv", tt.missing}}, Outputs: &api.Outputs{Missing: []string{tt.missing}}}, []byte(tt.stderr))
		if named := len(got) == 1 && strings.HasPrefix(got[0].Flag, "--create-outputs"); named != tt.want {
			t.Errorf("%s: got %+v", tt.stderr, got)
		}
	}
}
