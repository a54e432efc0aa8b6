package batch

import (
	"os"
	"slices"
	"strings"
	"testing"

	"ecs/proto/api"
)

func TestFilesThatMayBeTheUsersAreNeitherDeletedNorMixedIn(t *testing.T) {
	for _, c := range [][2]string{
		{"run --output /out:r i", "r/000123/invoice r/010203/photo"},
		{"run --output /out:r i", "r/000000/page r/010203/photo"},
		{"run --output /out:r i", "r/000000/mine r/.ecs-results"},
		{"results --last --output /out:r", "r/000123/invoice"},
		{"run --output /out/page:r/{}.txt i", "r/c.txt"},
		{"run --output /out/page:r/{}.txt i", "r/a.txt r/old/c.txt"},
		{"run --output /out/page:{}.txt i", "c.txt"},
		{"results --last --output /out/page:r/{}.txt", "r/arg0.txt r/c.txt"},
		{"run --output /out:r/x/{} i", "r/x/c r/.ecs-results"},
		{"run --output /out:r/{}/ i", "r/a/in"},
	} {
		var files []string
		for name := range strings.FieldsSeq(c[1]) {
			files = append(files, name, "")
		}
		inDirectoryWith(t, files...)
		before, s, args := visibleFiles(), leavingAPage(t, exited(0, 0, "", "")), strings.Fields(c[0])
		for _, flag := range []string{"--replace-results=false", "--replace-results"} {
			_, stderr, status := s.run("a", slices.Concat(args[:1], []string{flag}, args[1:])...)
			if status == 0 || len(s.keys) > 0 || visibleFiles() != before || !strings.Contains(stderr, "yours: add --keep-results") {
				t.Errorf("%s with %s: got %s with status %d: %s", c, flag, visibleFiles(), status, stderr)
			}
		}
		if _, stderr, status := s.run("a", slices.Insert(args, 1, "--keep-results")...); status != 0 {
			t.Errorf("%s: got status %d: %s", c, status, stderr)
		}
	}
}

func TestAnOldNumberedFolderIsSaidToGoWhole(t *testing.T) {
	inDirectoryWith(t, "r/000000/page", "", "r/000002/page", "")
	_, stderr, _ := leavingAPage(t).run("a", "run", "--output", "/out:r", "i")
	mentions(t, stderr, "--replace-results", "with all that is in them")
}

func TestTheInputsOfABatchAreNotReplaced(t *testing.T) {
	for _, flag := range []string{"--file={}/page:/in", "--file={}:/in", "--file=link:/in", "--input=a/page"} {
		inDirectoryWith(t, "a/page", "a", ".ecs-results", recorded(otherID, "a", "a/page"))
		if err := os.Symlink("a/page", "link"); err != nil {
			t.Fatal(err)
		}
		s := leavingAPage(t, exited(0, 0, "", ""))
		_, stderr, status := s.run("a", "run", flag, "--replace-results", "--output", "/out:{}", "i")
		if mentions(t, stderr, "a/page, which is an input"); status == 0 || len(s.keys) > 0 || !exists("a/page") {
			t.Errorf("%s: got status %d, and %s", flag, status, visibleFiles())
		}
	}
}

func TestTheNameOfADeletedResultIsFreeForTheUser(t *testing.T) {
	inDirectoryWith(t, "r/.ecs-results", recorded(otherID, "b.txt", "b.txt"))
	s := leavingAPage(t, exited(0, 0, "", ""))
	s.run("a", "run", "--output", "/out/page:r/{}.txt", "i")
	os.WriteFile("r/b.txt", nil, 0o644)
	_, stderr, status := s.run("a", "run", "--replace-results", "--output", "/out/page:r/{}.txt", "i")
	if status != 0 || visibleFiles() != "r/a.txt r/b.txt" {
		t.Errorf("got %s with status %d: %s", visibleFiles(), status, stderr)
	}
}

func TestAnOldResultIsNoticedOnceAllNamesAreKnown(t *testing.T) {
	inDirectoryWith(t, "r/c.txt", "")
	s := leavingAPage(t, exited(0, 0, "", ""))
	s.amend = func(b *api.Batch) {
		if !exists("r/arg0.txt") {
			b.Counts = api.BatchCounts{Items: 1, Running: 1}
		}
	}
	for range 2 { // the record of the first round must not make the file pass for the user's
		_, stderr, status := s.run("", "results", "--last", "--output", "/out/page:r/{}.txt")
		if mentions(t, stderr, "r/c.txt"); status == 0 {
			t.Error("got status 0")
		}
	}
}

func TestADryRunKnowsTheKeyOfAFolder(t *testing.T) {
	inDirectoryWith(t)
	s := leavingAPage(t, exited(0, 0, "", ""))
	s.run("a", "run", "--key", "k", "--output", "/out:r", "i")
	for key, want := range map[string]int{"k": 0, "new": 1} {
		if _, stderr, status := s.run("a", "run", "--dry-run", "--key", key, "--output", "/out:r", "i"); status != want {
			t.Errorf("%s: got status %d: %s", key, status, stderr)
		}
	}
}
