package keys

import (
	"os"
	"strings"
	"testing"
)

func TestCredsPrintsWhatItsHashesAreOf(t *testing.T) {
	t.Chdir(t.TempDir())
	for n, args := range map[int][]string{5: {"creds"}, 2: {"creds", "2"}} {
		i := invoke(nil)
		if status := i.Run(args); status != 0 {
			t.Fatalf("%v: got status %d: %s", args, status, i.Err)
		}
		if got := strings.Count(i.Out.String(), "\n"); got != n {
			t.Errorf("%v: got %d lines, want %d", args, got, n)
		}
		text, err := os.ReadFile(".htpasswd")
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(i.Out.String()) {
			key, secret, _ := strings.Cut(strings.TrimSpace(line), ":")
			if !strings.Contains(string(text), key+":$2") || strings.Contains(string(text), secret) {
				t.Errorf("key %s: want its hash, and not its secret, in .htpasswd", key)
			}
		}
	}
}
