//go:build full

package hosts

import (
	"os"
	"path/filepath"
	"testing"

	harness "ecs/test/harness/cluster"
	"ecs/test/harness/internet"
)

// Crawlers try again only after EAI_AGAIN, which glibc calls a temporary failure.
func failedLookups(t *testing.T, s stage) {
	const lookUp = `python3 -c 'import socket, sys; socket.getaddrinfo(sys.argv[1], 80)' `
	b := s.open(t, "*.site.test")
	for _, name := range []string{internet.Failing, internet.Refusing, internet.Silent} {
		b.prints(t, "Temporary failure", "RES_OPTIONS='timeout:1 attempts:1' "+lookUp+name)
		b.wasRefused(t, name+" dns_failed")
	}
	for _, name := range []string{internet.Missing, internet.Empty} {
		b.prints(t, "not known", lookUp+name)
		b.wasRefused(t, name+" no_such_host")
	}
}

func hostIsDown(t *testing.T, s stage) {
	const cause = "could not reach site.test:81, because the host refused the connection"
	task := " --isolation " + isolation + " --allow-host site.test:81 " + harness.Busybox + " wget -qO- "
	s.says(t, 1, cause, "run --name down"+task+"http://site.test:81")
	s.says(t, 0, `site.test:81 .* connection_refused`, "tasks show down")
	input := filepath.Join(t.TempDir(), "input")
	must(t, os.WriteFile(input, []byte("site.test:81\n"), 0o600))
	s.says(t, 1, cause, "batch run --input "+input+task+"http://{}")

	// No machine of the test's subnet has this address. The kernel gives up on it after 3 s, and the first program earlier.
	vacant := s.in.OtherAddr.Next().String()
	b := s.open(t, vacant)
	s.says(t, 28, vacant+":80, because the host (did not answer|is unreachable)", "exec "+b.ID()+" curl -sS -m 1 "+vacant)
	b.prints(t, reset, "curl -sS "+vacant+":81")
	b.wasRefused(t, vacant+":81 unreachable")
}
