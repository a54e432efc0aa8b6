package spool

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"ecs/internal/atomicfile"
)

// meta is the content of a finished entry's meta file.
type meta struct {
	Task    string     `json:"task"`
	Attempt int        `json:"attempt"`
	Epoch   uint64     `json:"epoch"`
	Owner   string     `json:"owner,omitempty"` // earlier versions neither write nor read it
	Stdout  metaStream `json:"stdout"`
	Stderr  metaStream `json:"stderr"`
	Outputs metaStream `json:"outputs,omitzero"`
	Keep    int64      `json:"keep_s,omitzero"` // seconds after the end; 0, from early versions: MaxAge

	EvictsEarly bool `json:"evicts_early,omitzero"` // see record.evictsEarly; earlier versions ignore it
	Awaited     bool `json:"awaited,omitzero"`      // see Entry.KeepAsAwaited; earlier versions ignore it
}

// metaStream describes a stream or the tar. Earlier versions write neither SHA256 nor Sums.
type metaStream struct {
	Bytes  int64  `json:"bytes"`
	Kept   int64  `json:"kept"`
	SHA256 []byte `json:"sha256,omitempty"` // for Reopen; the tar has none
	Sums   []byte `json:"sums,omitempty"`   // see sums.encode
}

// describe returns the description of an ended stream.
func (s *stream) describe() metaStream {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := metaStream{Bytes: s.mu.bytes, Kept: s.mu.kept}
	if m.Kept > 0 {
		m.SHA256, m.Sums = s.mu.sha256, s.mu.sums.encode(nil)
	}
	return m
}

// write writes the file completely or not at all. It is not synced to disk: after a crash
// of the machine, it is compared with the data.
func (m meta) write(path string) error {
	data, err := m.encode()
	if err != nil {
		return err
	}
	return atomicfile.Write(path, data, 0o600)
}

// checksumMember begins the last member of a meta file, which has the checksum of the text before
// it. Earlier versions ignore it.
const checksumMember = `,"crc32c":`

// sealMeta ends a JSON object, which lacks its closing brace, with its checksum.
func sealMeta(text []byte) []byte {
	return fmt.Appendf(nil, "%s%s%d}", text, checksumMember, checksum(0, text))
}

func (m meta) encode() ([]byte, error) {
	data, err := json.Marshal(m)
	if err != nil {
		return nil, err
	}
	return sealMeta(data[:len(data)-1]), nil
}

func decodeMeta(data []byte) (meta, error) {
	at := bytes.LastIndex(data, []byte(checksumMember))
	if at >= 0 && !bytes.Equal(data, sealMeta(data[:at])) {
		return meta{}, errChecksum
	}
	var m meta
	if err := json.Unmarshal(data, &m); err != nil {
		return meta{}, err
	}
	for _, s := range []metaStream{m.Stdout, m.Stderr, m.Outputs} {
		if at < 0 && len(s.Sums) > 0 { // so it is not the file of an earlier version
			return meta{}, errors.New("its checksum is missing")
		}
		if err := checkSizes(s.Bytes, s.Kept); err != nil {
			return meta{}, err
		}
	}
	if m.Task == "" {
		return meta{}, errors.New("no task id")
	}
	return m, nil
}

func checkSizes(bytes, kept int64) error {
	if kept < 0 || bytes < kept || bytes > maxOffset {
		return fmt.Errorf("it claims to keep %d of %d bytes", kept, bytes)
	}
	return nil
}
