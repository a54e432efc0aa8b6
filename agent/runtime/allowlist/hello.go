package allowlist

import (
	"bytes"
	"encoding/binary"
	"io"

	"golang.org/x/crypto/cryptobyte"

	"ecs/internal/hostlist"
)

// maxHead is how many bytes a ClientHello, or the head of a request, may have.
const maxHead = 64 << 10

// These are from RFC 8446 and RFC 6066.
const (
	recordHandshake     = 22
	messageClientHello  = 1
	extensionServerName = 0
	versionAndRandom    = 2 + 32 // bytes
)

// alertAccessDenied is the fatal TLS alert that clients report as "access denied".
var alertAccessDenied = []byte{21, 3, 3, 0, 2, 2, 49}

// readHello reads a ClientHello, which may span many packets and records. It returns the bytes that it has
// read, and the server's name, or "" if they have no valid one. It does not use crypto/tls, which refuses
// the names with a final dot that Python and Node.js send.
func readHello(r io.Reader, spend spender) (name string, read []byte) {
	var seen, message bytes.Buffer
	r = io.TeeReader(io.LimitReader(r, maxHead), &seen)
	for spend(1) == nil {
		var header [5]byte
		if _, err := io.ReadFull(r, header[:]); err != nil || header[0] != recordHandshake {
			break
		}
		if _, err := io.CopyN(&message, r, int64(binary.BigEndian.Uint16(header[3:]))); err != nil {
			break
		}
		var kind uint8
		var hello cryptobyte.String
		if s := cryptobyte.String(message.Bytes()); s.ReadUint8(&kind) && s.ReadUint24LengthPrefixed(&hello) {
			if kind == messageClientHello {
				name = serverName(hello)
			}
			break
		}
	}
	return name, seen.Bytes()
}

// serverName returns "" unless a ClientHello has exactly one name, because servers differ in which of several they take.
func serverName(hello cryptobyte.String) (name string) {
	var session, ciphers, compressions, extensions cryptobyte.String
	if !hello.Skip(versionAndRandom) || !hello.ReadUint8LengthPrefixed(&session) || !hello.ReadUint16LengthPrefixed(&ciphers) ||
		!hello.ReadUint8LengthPrefixed(&compressions) || !hello.ReadUint16LengthPrefixed(&extensions) || !hello.Empty() {
		return ""
	}
	for found := false; !extensions.Empty(); {
		var kind uint16
		var data, list, text cryptobyte.String
		if !extensions.ReadUint16(&kind) || !extensions.ReadUint16LengthPrefixed(&data) {
			return ""
		}
		if kind != extensionServerName {
			continue
		}
		var form uint8 // 0 is a host name
		if found || !data.ReadUint16LengthPrefixed(&list) || !data.Empty() || !list.ReadUint8(&form) || form != 0 ||
			!list.ReadUint16LengthPrefixed(&text) || !list.Empty() {
			return ""
		}
		found = true
		name, _ = hostlist.Name(string(text))
	}
	return name
}
