package container

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"testing"
)

// FuzzPings shows that a ping is found after any data, and never within it, however the bytes arrive.
func FuzzPings(f *testing.F) {
	ping := []byte{0, muxPing, 0, 1, 0, 0, 0, 0, 0, 0, 0, 7}
	f.Add(ping, uint8(0))
	f.Add(bytes.Repeat(ping, 30), uint8(16))
	f.Add([]byte{}, uint8(200))
	f.Fuzz(func(t *testing.T, data []byte, piece uint8) {
		frame := append(binary.BigEndian.AppendUint32([]byte{0, muxData, 0, 0, 0, 0, 0, 1}, uint32(len(data))), data...)
		for want, sent := range map[error][]byte{io.EOF: slices.Concat(frame, frame), errPing: slices.Concat(frame, ping)} {
			conn := &withoutPings{ReadWriteCloser: struct {
				io.Reader
				io.WriteCloser
			}{Reader: bytes.NewReader(sent)}}
			var err error
			for buf := make([]byte, int(piece)+1); err == nil; {
				_, err = conn.Read(buf)
			}
			if err != want {
				t.Errorf("got %v, want %v", err, want)
			}
		}
	})
}
