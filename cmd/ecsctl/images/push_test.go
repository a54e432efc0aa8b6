package images

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// savedImage returns an archive of ghcr.io/acme/app:1 with four layers.
func savedImage(t *testing.T, architecture string) string {
	t.Helper()
	image := must(random.Image(100<<10, 4))
	config := must(image.ConfigFile())
	config.OS, config.Architecture = "linux", architecture
	var saved strings.Builder
	if err := tarball.Write(name.MustParseReference("ghcr.io/acme/app:1"), must(mutate.ConfigFile(image, config)), &saved); err != nil {
		t.Fatal(err)
	}
	return saved.String()
}

// fakeDocker puts a docker into PATH whose body is the branches of a case for its arguments. It returns the calls so far.
func fakeDocker(t *testing.T, branches string) (calls func() string) {
	t.Helper()
	log, dir := clitest.FileWith(t, ""), t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "docker"), []byte("#!/bin/sh\necho \"$*\" >>"+log+"\ncase \"$*\" in\n"+branches+"\nesac"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	return func() string { return string(must(os.ReadFile(log))) }
}

func TestAPushOutlastsBrokenConnectionsAndVanishedLayers(t *testing.T) {
	c, saved := newCluster(t), savedImage(t, "amd64")
	c.breaks, c.prunes = 2, 1
	if out := c.expect(t, "images push -", saved, 0, "sent 4 layers"); out != "ecs.internal/acme/app:1\n" || c.uploads != 5 {
		t.Errorf("got %q after %d uploads, want the name after 5", out, c.uploads)
	}
	if out := c.expect(t, "images push -t other "+clitest.FileWith(t, saved), "", 0, "sent 0 layers (0 bytes); the cluster already had 4"); out != "ecs.internal/other:latest\n" {
		t.Errorf("got %q", out)
	}
	c.prunes = 100
	c.expect(t, "images push -", saved, 1, "a layer is missing")
}

func TestAnOmittedLayerMattersOnlyIfTheClusterLacksIt(t *testing.T) {
	c, saved := newCluster(t), savedImage(t, "amd64")
	omitting := strings.Replace(saved, `.tar.gz"]`, `.tar.no"]`, 1)
	if c.expect(t, "images push -", omitting, 1, "lacks the layer"); c.uploads > 0 {
		t.Errorf("%d layers were sent in vain", c.uploads)
	}
	c.expect(t, "images push -", saved, 0, "sent 4")
	c.expect(t, "images push -", omitting, 0, "sent 0")
}

func TestRefusalsComeBeforeSlowWork(t *testing.T) {
	c, calls := newCluster(t), fakeDocker(t, `*--platform*) echo unknown flag >&2; exit 1;; image*) echo id linux/arm64;;`)
	for _, command := range []string{"images push app", "images push -", "build -t app ."} {
		c.refusal = tooOld
		c.expect(t, command, "", 1, "too old")
		c.refusal = noStore
		c.expect(t, command, "", 1, "no object store")
	}
	c.refusal = nil
	c.expect(t, "images push app", "", 1, "`--platform linux/amd64`")
	c.expect(t, "images push -", savedImage(t, "arm64"), 1, "`--platform linux/amd64`")
	for command, says := range map[string]string{
		"images push": "is required", "images push a b": "--tag", "images push 0123456789ab": "--tag", "images push me:s3cret@host/a": "not valid",
		"build .": "-t NAME", "build -t a": "directory", "build -t a --platform linux/amd64,linux/arm64 .": "one platform", "commit box": "two arguments",
	} {
		c.expect(t, command, "", cli.ExitUsage, says)
	}
	if strings.Contains(calls(), "save") || strings.Contains(calls(), "build") || c.uploads > 0 {
		t.Errorf("got %d uploads and the calls:\n%s", c.uploads, calls())
	}
	t.Setenv("PATH", "")
	c.expect(t, "build -t app .", "", 1, "ecsctl commit")
}

func TestTheFirstFailureOfASaveIsReported(t *testing.T) {
	c, saved := newCluster(t), clitest.FileWith(t, savedImage(t, "amd64"))
	for save, says := range map[string]string{
		"head -c 9000 " + saved + "; echo disk full >&2; exit 1": "disk full", "cat " + saved + "; exit 3": "exit status 3", "yes": "not a tar",
	} {
		fakeDocker(t, "image*) echo id linux/amd64;; save*) "+save)
		c.expect(t, "images push app", "", 1, says)
	}
}

func TestBuildPassesFlagsOnAndPushesItsOwnImage(t *testing.T) {
	calls := fakeDocker(t, `*--help) echo "  --load  Load";; build*) echo step one;; image*ecsctl-build:*) echo mine linux/amd64;;
		"save mine") cat `+clitest.FileWith(t, savedImage(t, "amd64")))
	out := newCluster(t).expect(t, "build -t app -qf F --build-arg A=1,2 dir --ssh default -t ghcr.io/b:2 -- --new x", "", 0, "step one")
	const want = " --load --platform=linux/amd64 --quiet=true --file=F --build-arg=A=1,2 --ssh=default --new x -- dir\n"
	if out != "ecs.internal/app:latest\n" || !strings.Contains(calls(), want) || !strings.Contains(calls(), "\nrmi ") {
		t.Errorf("got %q and the calls:\n%s", out, calls())
	}
}

func TestABuildSucceedsAlthoughAnotherSetsItsTagInDocker(t *testing.T) {
	calls := fakeDocker(t, `*app:latest*) echo 'AlreadyExists: image "app": already exists' >&2; exit 1;;
		*app:full*) echo no space left >&2; exit 1;; image*) echo mine linux/amd64;; save*) cat `+clitest.FileWith(t, savedImage(t, "amd64")))
	c := newCluster(t)
	c.expect(t, "build -t app -t app:a .", "", 0, "it also runs as")
	if !regexp.MustCompile(`\ntag \S+ ecs.internal/app:a\n`).MatchString(calls()) {
		t.Errorf("got these calls, want one that sets the second tag:\n%s", calls())
	}
	c.expect(t, "build -t app:full .", "", 1, "no space left")
}

func TestABuildGetsAllNamesAlthoughAnotherTakesTheFirst(t *testing.T) {
	fakeDocker(t, `image*) echo mine linux/amd64;; save*) cat `+clitest.FileWith(t, savedImage(t, "amd64")))
	c := newCluster(t)
	c.shared = "ecs.internal/app:latest"
	c.expect(t, "build -t app -t app:a .", "", 0, "it also runs as ecs.internal/app:a")
}

func TestANameIsNotTakenForTheBeginningOfAnID(t *testing.T) {
	fakeDocker(t, `image*" db") echo db0123 linux/amd64;; image*) echo No such image >&2; exit 1`)
	newCluster(t).expect(t, "images push db", "", 1, "no such image")
}

func TestOnlyAnUnambiguousArgumentIsAFile(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, file := range []string{"app", "app.tar.gz"} {
		must(os.Create(file)).Close()
	}
	for arg, want := range map[string]bool{"app": false, "./app": true, "app.tar.gz": true, "other.tar": false, "/missing": true, `C:\a`: true, "a/b:1": false} {
		if got := namesArchive(arg); got != want {
			t.Errorf("%s: got %v", arg, got)
		}
	}
}

func FuzzNamesAreNormalisedOnce(f *testing.F) {
	for _, seed := range []string{"app", "localhost:5000/a.b/c:1", "docker.io/library/a", "HTTPS://index.docker.io/v1/", "[::1]:5000", "linux/aarch64/v8"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, normalise := range []func(string) (string, error){cli.StoredName, registryHost, plainPlatform} {
			if once, err := normalise(text); err == nil {
				if twice, err := normalise(once); twice != once {
					t.Errorf("%q becomes %q, and then %q (%v)", text, once, twice, err)
				}
			}
		}
	})
}
