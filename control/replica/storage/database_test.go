package storage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/hashicorp/raft-wal/metadb"
)

// Small buckets are stored inside their parent, and large ones on one or more pages of their own.
func TestWhatBboltHasWrittenIsReadAgain(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	for _, size := range []int{0, 1, 900, 2000, 5000, 1 << 20} {
		want := buckets{metadb.MetaBucket: {"m": bytes.Repeat([]byte{'x'}, size)}, metadb.StableBucket: {}}
		for _, key := range []string{keyTerm, keyVoteTerm, "LastVoteCand", IdentityKey}[:min(4, size)] {
			want[metadb.StableBucket][key] = bytes.Repeat([]byte(key), size/10)
		}
		must(t, writeDatabase(path, want))
		if got, err := readDatabase(path); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("with %d bytes: got other values, or %v", size, err)
		}
	}
}

// Page 1 is one of bbolt's own, and page 17 is beyond the end of the file.
func TestABucketThatNamesAWrongPageIsDamage(t *testing.T) {
	for _, page := range []string{"\x01", "\x11"} {
		dir := fixture(t)
		file := replaceText(t, dir, "wal/*.db", "wal-meta\x00", "wal-meta"+page)
		wantDamage(t, opened(t, dir, whole), file, "malformed")
	}
}

// A cut can leave a bucket's name, but nothing of its page.
func TestADatabaseThatEndsInsideABucketIsDamage(t *testing.T) {
	path := files(t, fixture(t), "wal/*.db")[0]
	must(t, rewriteDatabase(path)) // now it has only one list of segments
	content, err := os.ReadFile(path)
	must(t, err)
	list := bytes.Index(content, []byte(`m{"NextSegmentID"`))
	for size := list + 10; size > list-100; size-- {
		must(t, os.WriteFile(path, content[:size], 0o600))
		wantDamage(t, rewriteDatabase(path), path, "malformed")
	}
}

func FuzzParseBuckets(f *testing.F) {
	path := filepath.Join(f.TempDir(), "db")
	must(f, writeDatabase(path, buckets{metadb.MetaBucket: {"m": []byte("{}")}, metadb.StableBucket: {keyTerm: []byte("12345678")}}))
	file, err := os.ReadFile(path)
	must(f, err)
	size := os.Getpagesize()
	page := file[bytes.Index(file, []byte(metadb.StableBucket))/size*size:][:512]
	f.Add(page, uint64(0))
	f.Fuzz(func(t *testing.T, file []byte, root uint64) {
		if content, err := parseBuckets(file, 64, root); !errors.Is(err, errMalformed) && len(content) != 2 {
			t.Errorf("got %v and %v, want both buckets or the file refused", content, err)
		}
	})
}
