//go:build full && long

package hosts

import (
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"testing"

	harness "ecs/test/harness/cluster"
	"ecs/test/harness/internet"
	"ecs/test/images"
)

func TestLargeClients(t *testing.T) {
	s := newStage(t)
	must(t, images.EnsureClients(t.Context(), harness.Engine, "../../../bin/sshd"))
	s.image = images.Clients
	s.step(t, "git over SSH", gitOverSSH)
	s.step(t, "Node.js", node)
	s.step(t, "Chromium", chromium)
}

// sshd serves each connection on the standard streams of a container without a network.
func gitOverSSH(t *testing.T, s stage) {
	const sshd = "cd; " + makeRepository + ` && ssh-keygen -q -t ed25519 -N '' -f key && exec /usr/sbin/sshd -ie -f /dev/null -h ~/key -o PermitEmptyPasswords=yes`
	s.serve(t, 22, func(conn net.Conn) {
		cmd := exec.Command("docker", "run", "--rm", "-i", "--network", "none", "--user", "git", images.Clients, "sh", "-c", sshd)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = conn, conn, t.Output()
		_ = cmd.Run() // sshd also fails when its client disconnects
	})
	const clone = "GIT_SSH_COMMAND='ssh -o StrictHostKeyChecking=no' git clone "
	b := s.open(t, "site.test:22")
	b.prints(t, "Could not resolve hostname", clone+"git@other.test:repo")
	b.prints(t, "Connection reset|Broken pipe", clone+"git@$OTHER:repo")
	b.prints(t, "cloned\n$", clone+"git@site.test:repo && cat repo/README")
}

func node(t *testing.T, s stage) {
	const fetch = `node --no-warnings -e 'fetch(process.argv[1]).then(r => r.text(), e => e.cause.code).then(text => process.stdout.write(text))' `
	b := s.open(t, "site.test", "*.site.test")
	b.prints(t, hello, fetch+"http://site.test")
	b.prints(t, hello, fetch+"https://site.test")
	b.prints(t, "^ENOTFOUND$", fetch+"https://other.test")
	b.prints(t, "^ENOTFOUND$", fetch+"https://"+internet.Missing)
	b.prints(t, "^EAI_AGAIN$", fetch+"https://"+internet.Failing)
	for _, name := range []string{internet.Failing, internet.Refusing, internet.Silent} {
		b.prints(t, "^EAI_AGAIN", `node -e 'dns.lookup(process.argv[1], e => console.log(e.code))' `+name)
	}
	b.prints(t, `^192.0.0.2\n$`, `node -p 'Object.values(os.networkInterfaces()).flat().filter(a => !a.internal).map(a => a.address).join()'`)
	b.prints(t, "ALERT", fetch+"https://$OTHER")
	b.prints(t, s.in.Addr.String(), `node -e 'dns.resolve4("site.test", console.log)'`) // this uses c-ares instead of glibc
}

// The certificate also covers neighbour.test, so the browser would reuse its connection if it could resolve that name.
func chromium(t *testing.T, s stage) {
	s.in.Mux.HandleFunc("/page", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<!DOCTYPE html><body><script>document.title = navigator.onLine</script>")
		for _, host := range []string{"www.site.test", "neighbour.test", "other.test", s.in.OtherAddr.String()} {
			fmt.Fprintf(w, `<script src="//%s/bytes/0" onload="document.title += '+'" onerror="document.title += '-'"></script>`, host)
		}
	})
	b := s.open(t, "site.test", "www.site.test")
	for _, scheme := range []string{"http", "https"} {
		b.prints(t, `<title>true\+---</title>`, "/usr/lib/chromium/chromium --headless --no-sandbox --disable-gpu --disable-dev-shm-usage "+
			"--disable-background-networking --ignore-certificate-errors --dump-dom "+scheme+"://site.test/page")
	}
	b.wasRefused(t, "neighbour.test not_listed", "other.test not_listed")
}
