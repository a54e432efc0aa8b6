//go:build full

package hosts

import (
	"archive/zip"
	"fmt"
	"net/http"
	"net/http/cgi"
	"os/exec"
	"path/filepath"
	"testing"
	"testing/fstest"

	"ecs/test/harness/internet"
	"ecs/test/harness/scale"
)

// makeRepository is a script that makes the repository "repo", whose file README says "cloned".
const makeRepository = `export GIT_CONFIG_GLOBAL=/dev/null; git init -q repo && echo cloned >repo/README && git -C repo add README &&
	git -C repo -c user.name=Test -c user.email=test@site.test commit -qm First`

// here runs a program on this machine.
func here(t *testing.T, program string, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", program, err, out)
	}
}

func gitOverHTTPS(t *testing.T, s stage) {
	dir := t.TempDir()
	here(t, "env", "-i", "-C", dir, "sh", "-c", makeRepository) // in a hook of git, variables would name another repository
	s.in.Mux.Handle("/repo/", &cgi.Handler{Path: "/usr/bin/git", Args: []string{"http-backend"}, Env: []string{"GIT_PROJECT_ROOT=" + dir, "GIT_HTTP_EXPORT_ALL=1"}})
	b := s.open(t, "site.test")
	b.prints(t, "Could not resolve host", "git clone https://neighbour.test/repo")
	b.prints(t, "cloned\n$", "git clone https://site.test/repo && cat repo/README")
}

// wheel is the path of the Python package tea, whose module prints "brewed".
const wheel = "/tea-1-py3-none-any.whl"

func serveWheel(w http.ResponseWriter, _ *http.Request) {
	archive := zip.NewWriter(w)
	defer archive.Close()
	_ = archive.AddFS(fstest.MapFS{ // pip would notice an error
		"tea.py":                   {Data: []byte("print('brewed')\n")},
		"tea-1.dist-info/METADATA": {Data: []byte("Metadata-Version: 2.1\nName: tea\nVersion: 1\n")},
		"tea-1.dist-info/WHEEL":    {Data: []byte("Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")},
		"tea-1.dist-info/RECORD":   {},
	})
}

// addPip unpacks this machine's pip into the sandbox's working directory.
func (b box) addPip(t *testing.T) {
	t.Helper()
	found, _ := filepath.Glob("/usr/share/python-wheels/pip-*.whl") // the pattern is valid
	if len(found) == 0 {
		t.Fatal("pip is missing; run: test/scripts/setup/tools.sh python3-pip-whl")
	}
	b.put(t, found[0], "/pip.whl")
	b.prints(t, "^$", "busybox unzip -q pip.whl")
}

// As on PyPI, the files are on another host than the index. The refusal tells the user which one.
func pip(t *testing.T, s stage) {
	s.in.Mux.HandleFunc("/simple/tea/", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `<!DOCTYPE html><a href="https://files.site.test%s">tea</a>`, wheel)
	})
	s.in.Mux.HandleFunc(wheel, serveWheel)
	b := s.open(t, "site.test")
	b.addPip(t)
	const install = "python3 -m pip install --retries 0 --disable-pip-version-check --index-url https://site.test/simple --target . tea && python3 -m tea"
	b.prints(t, "files.site.test.*not known", install)
	b.wasRefused(t, "files.site.test not_listed")
	s.says(t, 0, "", "network "+b.ID()+" --allow-host site.test --allow-host files.site.test")
	b.prints(t, "brewed\n$", install)
}

func musl(t *testing.T, s stage) {
	program := filepath.Join(t.TempDir(), "fetch")
	here(t, "musl-gcc", "-static", "-o", program, "testdata/fetch.c")
	b := s.open(t, "site.test", "*.site.test")
	b.put(t, program, "/fetch")
	b.prints(t, "200 OK.*hello from site.test\n$", "chmod +x /fetch && /fetch site.test")
	b.prints(t, "^Name does not resolve", "/fetch other.test")
	b.prints(t, "^Name does not resolve", "/fetch "+internet.Missing)
	if scale.Of(false, true) { // musl asks again for 5 s
		b.prints(t, "^Try again", "/fetch "+internet.Failing)
	}
	b.prints(t, "403 Forbidden", "/fetch $OTHER")
	// glibc's resolver looks at the interfaces for AI_ADDRCONFIG, which apt and Node.js use.
	b.prints(t, s.in.Addr.String(), `python3 -c 'from socket import *; print(getaddrinfo("site.test", 80, AF_INET, flags=AI_ADDRCONFIG))'`)
}
