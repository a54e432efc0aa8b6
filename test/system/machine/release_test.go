//go:build full

package machine_test

import (
	"maps"
	"net/http"
	"os"
	"strings"
	"testing"

	"ecs/test/fake/github"
)

// smallDist stands in for `make dist` where the files do not matter. A build must not get the token.
const smallDist = `test -z "$GH_TOKEN"
	printf '\000\033[1m\377' >"ecsctl_${VERSION}_amd64.deb"
	sha256sum ecsctl_* >SHA256SUMS`

func (c *clone) setFault(fault func(*github.State, *http.Request) bool) {
	c.github.With(func(s *github.State) { s.Fault = fault })
}

func uploadsChecksums(r *http.Request) bool { return r.URL.Query().Get("name") == "SHA256SUMS" }

// These are the parts of the workflow that the other tests cannot run.
func TestTheReleaseWorkflowPreparesItsScript(t *testing.T) {
	job, with := readJob(t), map[string]string{}
	for _, step := range job.Steps {
		maps.Copy(with, step.With)
	}
	if want := map[string]string{"contents": "write"}; !maps.Equal(job.Permissions, want) {
		t.Errorf("got the permissions %v, want %v", job.Permissions, want)
	}
	if with["fetch-depth"] != "0" {
		t.Error("the workflow makes a shallow clone, which the script refuses")
	}
	if module, err := os.ReadFile("../../../go.mod"); err != nil || !strings.Contains(string(module), "\ngo "+with["go-version"]+".") {
		t.Errorf("got Go %q, %v, want the series that go.mod names", with["go-version"], err)
	}
}

func TestAReleaseHasTheNotesOfTheChangelog(t *testing.T) {
	t.Parallel()
	c := newClone(t, "1.4.0", smallDist)
	c.commitRelease("1.5.0", "- See [a](ops/a.md#b), [c](#010) and\n  [d](https://example.com/d).\n- `{owner}` stays.\n\n"+
		"### Upgrading\nRun\nthis:\n\n    one\n    two\n\n```\nthree\nfour\n```")
	c.sh(`git -c user.name=a -c user.email=a@ecs.invalid tag --force --annotate --message other v1.5.0
		ops/package/release --check v1.5.0`)
	c.wantReleases("")
	c.mustRelease()

	const files = github.Home + "/blob/v1.5.0/"
	want := "\n- See [a](" + files + "ops/a.md#b), [c](" + files + "CHANGELOG.md#010) and [d](https://example.com/d).\n" +
		"- `{owner}` stays.\n\n### Upgrading\nRun this:\n\n    one\n    two\n\n```\nthree\nfour\n```\n\n\nSee [how to install"
	if got := c.published(); got.Name != "ECS 1.5.0" || !strings.HasPrefix(got.Body, want) {
		t.Errorf("got %s with the notes\n%s\nwant\n%s", got.Name, got.Body, want)
	}
}

func TestAWrongReleaseIsRefusedBeforeTheBuild(t *testing.T) {
	t.Parallel()
	const amend = "; git -c user.name=a -c user.email=a@ecs.invalid commit --quiet --all --amend --no-edit"
	committed := func(script string) func(*clone) {
		return func(c *clone) { c.sh(script + amend); c.pushTag() }
	}
	tagged := func(tag string) func(*clone) {
		return func(c *clone) { c.tag = tag; c.pushTag() }
	}
	for want, spoil := range map[string]func(*clone){
		"has the form v1.2.3":    tagged("v1.5.0-rc1"),
		"number says 1.5.0.":     tagged("v1.6.0"),
		"number says 1.5.0~dev":  func(c *clone) { c.sh("git checkout --quiet HEAD^"); c.pushTag() },
		"does not have this tag": func(c *clone) { c.sh("git checkout --quiet HEAD^") },
		"builds as 1.5.0+":       func(c *clone) { c.sh("touch fix; commit 2027-01-03T00:00:00Z"); c.pushTag() },
		"uncommitted files":      func(c *clone) { c.sh("touch new") },
		"is shallow":             func(c *clone) { c.sh(`git clone --quiet --depth 1 "file://$PWD" bin`); c.dir += "/bin" },
		"has no heading":         committed(`sed -i 's/^## 1.5.0/& (not released yet)/' CHANGELOG.md`),
		"is empty":               committed(`sed -i /Something/d CHANGELOG.md`),
		"no notes this long":     committed(`(echo '## 1.5.0'; seq 30000) >CHANGELOG.md`),
		"Bad credentials":        func(c *clone) { c.env = append(c.env, "GH_TOKEN=wrong") },
		"does not show this tag": func(c *clone) { c.github.With(func(s *github.State) { clear(s.Tags) }) },
		"the tag is at 1234":     func(c *clone) { c.github.With(func(s *github.State) { s.Tags[c.tag] = "1234" }) },
	} {
		t.Run(want, func(t *testing.T) {
			c := newClone(t, "1.5.0", smallDist)
			spoil(c)
			c.mustFail(want)
			c.wantReleases("")
			c.sh("test ! -e dist")
		})
	}
}

func TestAWrongBuildIsNotUploaded(t *testing.T) {
	t.Parallel()
	for want, dist := range map[string]string{
		"the compiler failed":      smallDist + "; echo the compiler failed; false",
		"does not match the files": smallDist + "; echo more >>ecsctl_1.5.0_amd64.deb",
		"may rename a~1.deb":       "echo a >a~1.deb; sha256sum a* >SHA256SUMS",
	} {
		c := newClone(t, "1.5.0", dist)
		c.mustFail(want)
		c.wantReleases("")
	}
}

func TestAFailedReleaseStaysADraftAndCanBeRepeated(t *testing.T) {
	t.Parallel()
	for want, fault := range map[string]func(*github.State, *http.Request) bool{
		"HTTP 502": func(_ *github.State, r *http.Request) bool { return uploadsChecksums(r) },
		"Bad Gateway": func(_ *github.State, r *http.Request) bool {
			return r.Method == http.MethodPost // only the response to creating the draft is lost
		},
		"did NOT match": func(s *github.State, r *http.Request) bool {
			if uploadsChecksums(r) {
				s.Releases[0].Assets[0].Content[0]++
			}
			return false
		},
		"the tag is at 1234": func(s *github.State, r *http.Request) bool {
			if uploadsChecksums(r) {
				s.Tags["v1.5.0"] = "1234"
			}
			return false
		},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			c := newClone(t, "1.5.0", smallDist)
			c.setFault(fault)
			c.mustFail(want)
			c.wantReleases("v1.5.0 (draft)")

			c.setFault(nil)
			c.pushTag()
			c.mustRelease()
			c.wantReleases("v1.5.0")
			c.download()
		})
	}
}

func TestAReleaseRepeatsAFailedUpload(t *testing.T) {
	t.Parallel()
	c := newClone(t, "1.5.0", smallDist)
	c.setFault(func(s *github.State, r *http.Request) bool {
		if uploadsChecksums(r) {
			s.Fault = nil
		}
		return uploadsChecksums(r)
	})
	if said, err := c.release(); err != nil || !strings.Contains(said, "HTTP 502") {
		t.Fatalf("got %v, want success after a 502\n%s", err, said)
	}
	c.download()
}

func TestAPublishedReleaseIsNeverChanged(t *testing.T) {
	t.Parallel()
	c := newClone(t, "1.5.0", smallDist)
	c.setFault(func(_ *github.State, r *http.Request) bool { return r.Method == http.MethodPatch })
	c.mustFail("run this again") // although GitHub has published it
	c.setFault(func(_ *github.State, r *http.Request) bool {
		if r.Method != http.MethodGet {
			t.Errorf("got %s %s, want no change", r.Method, r.URL)
		}
		return false
	})
	c.mustFail("already published")
	c.download()
}

func TestAReleaseRemovesOnlyItsOwnDrafts(t *testing.T) {
	t.Parallel()
	const mark = "<!-- ops/package/release -->"
	c := newClone(t, "1.5.0", smallDist)
	c.github.With(func(s *github.State) {
		s.Releases = []*github.Release{
			{ID: 101, Tag: "v1.5.0", Draft: true, Body: mark},
			{ID: 102, Tag: "v1.5.0", Draft: true}, // made by a person
			{ID: 103, Tag: "v1.6.0", Draft: true, Body: mark},
			{ID: 104, Tag: "v1.5.0", Draft: true, Body: mark},
		}
	})
	c.mustRelease()
	c.wantReleases("v1.5.0 (draft), v1.6.0 (draft), v1.5.0")
}

func TestOnlyTheHighestReleaseIsTheLatest(t *testing.T) {
	t.Parallel()
	c := newClone(t, "1.0.0", smallDist)
	c.github.With(func(s *github.State) {
		s.Latest = "v1.9.0"
		s.Releases = []*github.Release{
			{ID: 101, Tag: "v1.9.0"}, // on the second page
			{ID: 102, Tag: "v2.0.0", Prerelease: true},
			{ID: 103, Tag: "v3.0.0", Draft: true},
			{ID: 104, Tag: "weekly"},
		}
	})
	for _, step := range []struct{ version, latest string }{{"1.8.1", "v1.9.0"}, {"1.10.0", "v1.10.0"}} {
		c.commitRelease(step.version, "- Something is new.")
		c.mustRelease()
		c.github.With(func(s *github.State) {
			if s.Latest != step.latest {
				t.Errorf("after %s the latest release is %s, want %s", c.tag, s.Latest, step.latest)
			}
		})
	}
	c.wantReleases("v1.9.0, v2.0.0, v3.0.0 (draft), weekly, v1.8.1, v1.10.0")
}
