package spool

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

func number(n int) []byte { return binary.LittleEndian.AppendUint64(nil, uint64(n)) }

func TestFilesWithoutChecksumsOpenWhole(t *testing.T) {
	const kept = 50_000
	data, name := filler(kept+1000, 1), fileName(liveAttemptID, 1)
	window := append(number(kept), make([]byte, windowHeader-8+kept)...)
	for suffix, content := range map[string][]byte{
		suffixCounts: number(len(data)),
		suffixMeta:   []byte(`{"task":"01live","attempt":1,"epoch":1,"stdout":{"bytes":51000,"kept":50000},"stderr":{"bytes":0,"kept":0}}`),
	} {
		dir := t.TempDir()
		for suffix, content := range map[string][]byte{suffix: content, suffixStdout: data[:kept], suffixStdout + suffixWindow: append(window, data[kept:]...)} {
			if err := os.WriteFile(filepath.Join(dir, name+suffix), content, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		s, want := openAt(t, dir, 1<<30), data
		if suffix == suffixCounts {
			e, stdout, _, err := s.Reopen(liveAttemptID, name, kept)
			if err != nil || stdout != int64(len(data)) {
				t.Fatalf("got %d bytes taken, %v, want %d", stdout, err, len(data))
			}
			_, _ = e.Stdout().Write([]byte("more"))
			want = append(bytes.Clone(data), "more"...)
			e.Finish()
		}
		var got []byte
		if err := attachedOnce(t, s, &got, len(want)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: got %d bytes, %v, want %d", suffix, len(got), err, len(want))
		}
	}
}

func TestFilesHaveWhatEarlierVersionsRead(t *testing.T) {
	counts := encodeCounts(nil, [2]progress{{bytes: 7, kept: 5}, {bytes: 9}})
	if want := append(number(7), number(9)...); !bytes.HasPrefix(counts, want) {
		t.Errorf("got the counts %x, want them to begin with %x", counts, want)
	}
	if header := encodeWindowHeader(nil, 11, new(sumsFrom(20, 64))); !bytes.HasPrefix(header, number(11)) {
		t.Errorf("got the header %x, want it to begin with the window's first offset", header)
	}
	text, err := meta{Task: "t", Stdout: metaStream{Bytes: 3, Kept: 2, Sums: []byte{1}}}.encode()
	var old struct{ Stdout struct{ Bytes, Kept int } }
	if err != nil || json.Unmarshal(text, &old) != nil || old.Stdout.Bytes != 3 || old.Stdout.Kept != 2 {
		t.Errorf("got %s, %v, want JSON with the sizes", text, err)
	}
}

func TestSumsOfAFullWindowFitIntoItsHeader(t *testing.T) {
	s := sums{crcs: make([]uint32, windowBlocks+1)}
	if n := len(encodeWindowHeader(nil, 0, &s)); n > windowHeader {
		t.Errorf("got %d bytes, want at most %d", n, windowHeader)
	}
}

func TestEveryChangedBitOfAMetaFileIsNoticed(t *testing.T) {
	text, err := meta{Task: "t", Attempt: 1, Epoch: 2, Stdout: metaStream{Bytes: 3, Kept: 2, Sums: []byte{1}}}.encode()
	if err != nil {
		t.Fatal(err)
	}
	for bit := range 8 * len(text) {
		other := bytes.Clone(text)
		other[bit/8] ^= 1 << (bit % 8)
		if _, err := decodeMeta(other); err == nil {
			t.Errorf("got no error for %s", other)
		}
	}
}

func FuzzDecodeWindowHeader(f *testing.F) {
	good := sumsFrom(5, 4)
	good.Write([]byte("0123456789"))
	encoded := encodeWindowHeader(nil, 3, &good)
	f.Add(encoded[:len(encoded)-4])
	f.Add(append(number(7), make([]byte, 40)...))
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, b := range [][]byte{data, seal(bytes.Clone(data), min(len(data), 8))} {
			_, s, err := decodeWindowHeader(b)
			if err != nil || s.size == 0 {
				continue
			}
			if !bytes.HasPrefix(b[16:], s.appendTo(nil)) {
				t.Errorf("got %+v, which encodes differently", s)
			}
			s.Write([]byte("more"))
			for _, offset := range []int64{0, s.from, s.end - 1} {
				if b := s.blockAt(offset); offset < b.from || offset >= b.end || b.end-b.from > maxBlock {
					t.Errorf("got the block %+v for offset %d", b, offset)
				}
			}
		}
	})
}

func FuzzDecodeCounts(f *testing.F) {
	good := encodeCounts(nil, [2]progress{{bytes: 7, kept: 5}, {bytes: 9}})
	f.Add(good[:len(good)-4])
	f.Add(number(3))
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, b := range [][]byte{data, seal(bytes.Clone(data), min(len(data), plainCountsSize))} {
			streams, err := decodeCounts(b)
			if back, failed := decodeCounts(encodeCounts(nil, streams)); failed != nil || back != streams || err != nil && streams != [2]progress{} {
				t.Errorf("got %+v, %v, and %+v, %v after a round trip", streams, err, back, failed)
			}
		}
	})
}

func TestTheFileOfABatchsItemNamesItsAttempt(t *testing.T) {
	want := liveAttemptID
	want.Task = "01kfx3v9q8m2n4p6r7s-000012"
	if got, ok := attemptOf(fileName(want, 3)); !ok || got != want {
		t.Errorf("got %v, %t, want %v", got, ok, want)
	}
}

func FuzzAttemptOfAName(f *testing.F) {
	f.Add(fileName(liveAttemptID, 3))
	f.Add("../x-1-2-3")
	f.Fuzz(func(t *testing.T, name string) {
		if tok, ok := attemptOf(name); ok && (tok.Task == "" || filepath.Base(name) != name) {
			t.Errorf("got %v for %q", tok, name)
		}
	})
}
