package storage

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksumMark ends every checksum. It is not 0, so that a length field that was changed to cover
// most of a checksum does not leave what looks like the empty field of an earlier release.
const checksumMark = 0xec

// checksumSize is the length of a checksum in bytes.
const checksumSize = 5

// checksum returns the CRC-32C of the concatenated parts, followed by checksumMark.
func checksum(parts ...[]byte) []byte {
	var sum uint32
	for _, part := range parts {
		sum = crc32.Update(sum, castagnoli, part)
	}
	return append(binary.BigEndian.AppendUint32(make([]byte, 0, checksumSize), sum), checksumMark)
}

// matches reports whether sum is the checksum of the parts.
func matches(sum []byte, parts ...[]byte) bool { return bytes.Equal(sum, checksum(parts...)) }
