//go:build full

package machine_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// versionSource is a repository with only the files that make up a version.
type versionSource struct {
	t   *testing.T
	dir string
}

func newVersionSource(t *testing.T) versionSource {
	t.Helper()
	s := versionSource{t, t.TempDir()}
	versionSource{t, "../../.."}.sh(`cp --parents ops/package/version proto/python/wheel_backend.py internal/version/.gitattributes "$1"`, s.dir)
	s.sh(`echo '$Format:%ct %H$' >internal/version/commit; echo 1.4.0~dev >internal/version/number; git init --quiet`)
	return s
}

// sh runs a script, which can call `commit TIME`.
func (s versionSource) sh(script string, args ...string) string {
	s.t.Helper()
	const commit = `commit() { git add --all; GIT_COMMITTER_DATE=$1 git -c user.name=a -c user.email=a@ecs.invalid commit --quiet --allow-empty --message x; }; `
	cmd := exec.Command("sh", append([]string{"-ec", commit + script, "sh"}, args...)...)
	cmd.Dir, cmd.Env = s.dir, append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null", "TZ=EST5")
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s %s: %v\n%s", script, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// version returns that of the packages, and checks that pip would find the same.
func (s versionSource) version() string {
	s.t.Helper()
	want := s.sh("ops/package/version --no-build-time")
	if got := s.sh(`cd proto/python; python3 -Bc 'import wheel_backend; print(wheel_backend.version_of_source())'`); got != want {
		s.t.Errorf("the wheel has the version %s, want %s", got, want)
	}
	return s.sh("ops/package/version")
}

// TestVersionsAreOrdered goes through a release, and asks dpkg about the versions of the packages.
func TestVersionsAreOrdered(t *testing.T) {
	s := newVersionSource(t)
	earlier := []string{"0.20270101065354+ge2a493a26c21", "1.3.0", "1.4.0~dev"}
	for _, step := range []struct{ script, want string }{
		{"commit 2027-01-01T23:30:00-0100", "1.4.0~dev20270102003000+gHASH"},
		{"touch a", "1.4.0~dev20270102003000+gHASH.dirtyTIME"},
		{"commit 2027-01-02T00:30:00Z", "1.4.0~dev20270102003000.1+gHASH"},
		{"commit 2027-01-02T00:30:00Z", "1.4.0~dev20270102003000.2+gHASH"},
		{"commit 2027-01-02T00:30:01Z", "1.4.0~dev20270102003001+gHASH"},
		{"echo 1.4.0 >internal/version/number; commit 2027-01-03T00:00:00Z", "1.4.0"},
		{"touch b", "1.4.0+20270103000000+gHASH.dirtyTIME"},
		{"commit 2027-01-04T00:00:00Z", "1.4.0+20270104000000+gHASH"},
		{"echo 1.4.1~dev >internal/version/number; commit 2027-01-05T00:00:00Z", "1.4.1~dev20270105000000+gHASH"},
	} {
		s.sh(step.script)
		got := s.version()
		want := strings.NewReplacer("HASH", s.sh("git rev-parse HEAD")[:8], "TIME", `\d{14}`).Replace(regexp.QuoteMeta(step.want))
		if !regexp.MustCompile("^" + want + "$").MatchString(got) {
			t.Errorf("after %s: got %s, want %s", step.script, got, step.want)
		}
		for _, e := range earlier {
			s.sh(`dpkg --compare-versions "$1" lt "$2"`, e, got)
		}
		earlier = append(earlier, got)
	}
}

// The copies lie in a clone with a later commit, which they must not take for theirs.
func TestVersionsOfCopiesWithoutGit(t *testing.T) {
	for _, number := range []string{"1.4.0~dev", "1.4.0"} {
		s := newVersionSource(t)
		s.sh(`echo "$1" >internal/version/number; commit 2027-01-02T00:00:00Z`, number)
		ofClone := s.version()
		s.sh("git archive --prefix archive/ HEAD | tar -x; mkdir copy; cp -r internal ops proto copy; commit 2027-01-03T00:00:00Z")
		for dir, want := range map[string]string{"archive": ofClone, "copy": number} {
			if got := (versionSource{t, s.dir + "/" + dir}).version(); got != want {
				t.Errorf("the %s has the version %s, want %s", dir, got, want)
			}
		}
	}
}
