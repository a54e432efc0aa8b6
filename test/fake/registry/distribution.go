package registry

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"
)

// Distribution is a process of Debian's docker-registry, the reference implementation.
type Distribution struct {
	Host string // 127.0.0.1 and its port
	dir  string
	cmd  *exec.Cmd
	said bytes.Buffer // read after the end of cmd
}

// StartDistribution runs a registry on a free port until the end of the test. Without passwords it is open to everybody.
func StartDistribution(t testing.TB, passwords map[string]string) *Distribution {
	t.Helper()
	bin, err := exec.LookPath("docker-registry")
	if err != nil {
		t.Fatal("docker-registry is not installed, run: test/scripts/setup/tools.sh docker-registry")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d := &Distribution{Host: l.Addr().String(), dir: t.TempDir()}
	config := fmt.Sprintf(`version: 0.1
log: {level: error}
storage: {filesystem: {rootdirectory: %q}}
http: {addr: %q}
`, d.dir+"/data", d.Host)
	if passwords != nil {
		config += fmt.Sprintf("auth: {htpasswd: {realm: test, path: %q}}\n", d.dir+"/htpasswd")
	}
	if err := os.WriteFile(filepath.Join(d.dir, "config.yml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	d.SetPasswords(t, passwords)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	d.cmd = exec.Command(bin, "serve", filepath.Join(d.dir, "config.yml"))
	d.cmd.Stderr, d.cmd.Stdout = &d.said, &d.said
	if err := d.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		d.Stop()
		if t.Failed() {
			t.Logf("--- the end of the registry's log\n%s", d.said.Bytes()[max(0, d.said.Len()-6000):])
		}
	})
	for deadline := time.Now().Add(time.Minute); ; {
		conn, err := net.Dial("tcp", d.Host)
		if err == nil {
			_ = conn.Close()
			return d
		}
		if time.Now().After(deadline) {
			t.Fatalf("docker-registry does not listen: %v", err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// SetPasswords replaces all users. The registry reads the file again when the file's modification
// time has changed.
func (d *Distribution) SetPasswords(t testing.TB, passwords map[string]string) {
	t.Helper()
	var lines bytes.Buffer
	for user, password := range passwords {
		hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&lines, "%s:%s\n", user, hash)
	}
	if err := os.WriteFile(filepath.Join(d.dir, "htpasswd"), lines.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
}

// BehindTLS puts a proxy that speaks TLS in front of the registry until the end of the test, and
// returns its port on loopback.
func (d *Distribution) BehindTLS(t testing.TB, config *tls.Config) (port string) {
	proxy := httptest.NewUnstartedServer(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: d.Host}))
	proxy.TLS, proxy.Config.ErrorLog = config, log.New(io.Discard, "", 0)
	proxy.StartTLS()
	t.Cleanup(proxy.Close)
	_, port, _ = net.SplitHostPort(proxy.Listener.Addr().String())
	return port
}

// Stop ends the registry. Nothing listens at its address any more.
func (d *Distribution) Stop() {
	_ = d.cmd.Process.Kill()
	_ = d.cmd.Wait()
}
