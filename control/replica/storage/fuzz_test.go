package storage

import (
	"bytes"
	"testing"
)

func FuzzLength(f *testing.F) {
	f.Add(length{LogIndex: 9, LogTerm: 2, SnapshotIndex: 5, Term: 3, VoteTerm: 1}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if l, err := decodeLength(b); err == nil && !bytes.Equal(l.encode(), b) {
			t.Errorf("%x is read as %+v, which is written as %x", b, l, l.encode())
		}
	})
}

func FuzzIdentity(f *testing.F) {
	f.Add([]byte(identity), uint8(1), uint8(1))
	f.Fuzz(func(t *testing.T, value []byte, at, flip uint8) {
		if checkIdentity(value) != nil || len(value) != 2+int(value[0])+int(value[1+int(value[0])]) {
			return // these are not two names alone
		}
		stored := append(bytes.Clone(value), checksum(value)...)
		if err := checkIdentity(stored); err != nil {
			t.Fatalf("%x: %v", stored, err)
		}
		if stored[int(at)%len(stored)] ^= flip; flip != 0 && checkIdentity(stored) == nil {
			t.Errorf("%x is accepted in place of %x", stored, value)
		}
	})
}

func FuzzReason(f *testing.F) {
	f.Add("/data/raft is damaged: the state differs")
	f.Fuzz(func(t *testing.T, text string) {
		if d := parseDamage(text); d != nil && d.Error() != text {
			t.Errorf("%q is read as %+v", text, d)
		}
	})
}
