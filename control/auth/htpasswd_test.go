package auth

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/bcrypt"

	"ecs/internal/access"
)

// apr1 is the hash of "secret", computed with openssl passwd -apr1.
const apr1 = "$apr1$abcdefgh$h9FWgUz3n9YxylKLlR5SQ/"

// shaCrypt is the hash of "secret", computed with openssl passwd -5.
const shaCrypt = "$5$abcdefgh$gruCpC7VkOTspMQTTSAR8mtlO9Upms.fwqE5y16JVM."

func hashed(t *testing.T, secret string, cost int) string {
	t.Helper()
	b, err := bcrypt.GenerateFromPassword([]byte(secret), cost)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func htpasswdFile(t *testing.T, lines ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), ".htpasswd")
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// rewrite replaces the file and makes the next request check it.
func rewrite(t *testing.T, h *Htpasswd, lines ...string) {
	t.Helper()
	next := htpasswdFile(t, lines...)
	if err := os.Rename(next, h.path); err != nil {
		t.Fatal(err)
	}
	h.nextCheck = time.Time{}
}

// fileRing returns a keyring for an htpasswd file with these lines.
func fileRing(t *testing.T, lines ...string) *Keyring {
	t.Helper()
	h, err := NewHtpasswd(htpasswdFile(t, lines...))
	if err != nil {
		t.Fatal(err)
	}
	return NewKeyring(h, access.Operate, nil)
}

var fromAddresses atomic.Int64

// right uses another address each time, so that the limit on guesses is not reached.
func right(k *Keyring, key, secret string) bool {
	from := fmt.Sprint("address ", fromAddresses.Add(1))
	who, err := k.Authenticate(context.Background(), Attempt{key, secret, from})
	return err == nil && who.Owner == key && who.Role == access.Operate
}

func TestHtpasswdHashes(t *testing.T) {
	h := fileRing(t, "# keys", "", "b:"+hashed(t, "secret", bcrypt.MinCost), "m:"+apr1, "  s:"+shaCrypt+" ")
	for _, key := range []string{"b", "m", "s"} {
		for range 2 { // first checked, then remembered
			if !right(h, key, "secret") {
				t.Errorf("%s: the right secret is refused", key)
			}
		}
		for _, wrong := range []string{"", "Secret", "secret ", "secretsecret", apr1} {
			if right(h, key, wrong) {
				t.Errorf("%s: wrong secret %q is accepted", key, wrong)
			}
		}
	}
	for _, pair := range [][2]string{{"", "secret"}, {"x", "secret"}, {"# keys", ""}, {"bsecret", ""}, {"b", "secret" + strings.Repeat("\x00", 70)}, {"b", strings.Repeat("x", 10_000)}} {
		if right(h, pair[0], pair[1]) {
			t.Errorf("%.20q is accepted", pair)
		}
	}
}

func TestHtpasswdLinesAsOtherServersReadThem(t *testing.T) {
	first, second := hashed(t, "first", bcrypt.MinCost), hashed(t, "second", bcrypt.MinCost)
	k := fileRing(t, "c:"+apr1+":a comment: with colons", "t:"+first, "t:"+second)
	if !right(k, "c", "secret") {
		t.Error("a line with a comment is refused")
	}
	if !right(k, "t", "first") || right(k, "t", "second") {
		t.Error("of two lines for one key, the first one is not used")
	}
	var logged bytes.Buffer
	k.file.logTo(slog.New(slog.NewTextHandler(&logged, nil)))
	k.file.logTo(slog.New(slog.NewTextHandler(&logged, nil)))
	if got := logged.String(); strings.Count(got, "ignored_lines=[3]") != 1 {
		t.Errorf("got the log %q, want line 3 named once", got)
	}
}

// An administrator may delete the last key of the file.
func TestLastKeyCanBeDeletedFromTheFile(t *testing.T) {
	k := fileRing(t, "b:"+hashed(t, "secret", bcrypt.MinCost))
	if !right(k, "b", "secret") {
		t.Fatal("the right secret is refused")
	}
	write := func(text string, at time.Time) {
		t.Helper()
		if err := errors.Join(os.WriteFile(k.file.path, []byte(text), 0o600), os.Chtimes(k.file.path, at, at)); err != nil {
			t.Fatal(err)
		}
		k.file.nextCheck = time.Time{}
	}
	emptied := time.Now()
	write("", emptied) // some editors truncate a file before they write it
	if !right(k, "b", "secret") && time.Since(emptied) < checkInterval {
		t.Error("a key is refused while the file is being written")
	}
	write("k:plainpw\n", time.Now().Add(-time.Minute)) // an invalid line
	if !right(k, "b", "secret") {
		t.Error("a key is refused because the file became invalid")
	}
	write("# nobody\n", time.Now().Add(-2*time.Minute))
	if right(k, "b", "secret") {
		t.Error("a key that was deleted from the file is accepted")
	}
	if _, err := NewHtpasswd(k.file.path); err != nil {
		t.Errorf("a file without keys is refused at the start: %v", err)
	}
}

func TestHtpasswdRefusesWeakLinesWithoutShowingThem(t *testing.T) {
	good := "b:" + hashed(t, "secret", bcrypt.MinCost)
	for name, line := range map[string]string{"plain text": "k:plainpw", "SHA-1": "k:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=", "no colon": "justaword",
		"no key": ":" + apr1, "cut bcrypt": "k:$2a$10$abc", "empty": "k:"} {
		_, err := NewHtpasswd(htpasswdFile(t, good, line))
		if err == nil || !strings.Contains(err.Error(), "line 2") {
			t.Errorf("%s: got %v, want an error that names line 2", name, err)
		}
		if _, hash, _ := strings.Cut(line, ":"); err != nil && hash != "" && strings.Contains(err.Error(), hash) {
			t.Errorf("%s: got %v, which contains the hash", name, err)
		}
	}
	if _, err := NewHtpasswd(htpasswdFile(t, "k:plainpw")); err == nil {
		t.Error("a file without a valid line is accepted")
	}
	if _, err := NewHtpasswd(filepath.Join(t.TempDir(), "none")); err == nil {
		t.Error("a missing file is accepted")
	}
}

func TestChangedHtpasswdFileCountsAtOnce(t *testing.T) {
	k := fileRing(t, "a:"+hashed(t, "one", bcrypt.MinCost), "b:"+hashed(t, "two", bcrypt.MinCost))
	h := k.file
	var logged bytes.Buffer
	h.logTo(slog.New(slog.NewTextHandler(&logged, nil)))
	if !right(k, "a", "one") || !right(k, "b", "two") {
		t.Fatal("right secrets are refused")
	}
	rewrite(t, h, "a:"+hashed(t, "three", bcrypt.MinCost), "broken line")
	if right(k, "a", "one") || right(k, "b", "two") || !right(k, "a", "three") {
		t.Error("the old version of the file is still used")
	}
	rewrite(t, h, "nothing that can be used")
	if !right(k, "a", "three") {
		t.Error("keys are refused because the file became invalid")
	}
	if err := os.Remove(h.path); err != nil {
		t.Fatal(err)
	}
	h.nextCheck = time.Time{}
	if !right(k, "a", "three") {
		t.Error("keys are refused because the file is missing")
	}
	for _, want := range []string{"line 2", "invalid lines", "no such file"} {
		if !strings.Contains(logged.String(), want) {
			t.Errorf("got log %s, want %q in it", logged.String(), want)
		}
	}
	if strings.Contains(logged.String(), "$2a$") {
		t.Errorf("the log contains a hash: %s", logged.String())
	}
}

// One slow hash is computed at a time. Callers whose secret was verified before do not
// wait for it, and the others can stop waiting.
func TestSlowHashesAreCheckedOneAtATime(t *testing.T) {
	k := fileRing(t, "a:"+hashed(t, "one", bcrypt.MinCost), "b:"+hashed(t, "two", bcrypt.MinCost))
	if !right(k, "a", "one") {
		t.Fatal("the right secret is refused")
	}
	synctest.Test(t, func(t *testing.T) {
		k.hashing = make(chan struct{}, 1)
		k.hashing <- struct{}{} // another secret is being checked
		if !right(k, "a", "one") {
			t.Error("a remembered pair waits for another check")
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 2)
		ask := func(ctx context.Context) {
			_, err := k.Authenticate(ctx, Attempt{"b", "two", "near"})
			ended <- err
		}
		go ask(ctx)
		go ask(t.Context())
		synctest.Wait()
		if len(ended) > 0 {
			t.Error("two slow hashes are computed at the same time")
		}
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("got %v for a caller who went away, want that", err)
		}
		<-k.hashing
		if err := <-ended; err != nil {
			t.Errorf("after the other check: got %v, want the right secret accepted", err)
		}
	})
}

// testdata/htpasswd was made with Debian's htpasswd (apache2-utils 2.4) and its options
// -B, -m and -5. Clients of the old service have these kinds of hashes.
func TestDebianHtpasswdFilesAreAccepted(t *testing.T) {
	h, err := NewHtpasswd("testdata/htpasswd")
	if err != nil {
		t.Fatal(err)
	}
	k := NewKeyring(h, access.Operate, nil)
	for key, secret := range map[string]string{"bcrypt": "right", "apr1": "right", "sha512": "right", "with space": "p:w d"} {
		if !right(k, key, secret) {
			t.Errorf("%s: the right secret is refused", key)
		}
		if right(k, key, secret+"x") {
			t.Errorf("%s: a wrong secret is accepted", key)
		}
	}
}
