package allowlist

import (
	"bytes"
	"encoding/binary"
	"io"

	"golang.org/x/crypto/cryptobyte"

	"ecs/internal/hostlist"
)

// maxHead is the maximum size in bytes of a TLS ClientHello, or of the request line and headers of an HTTP request.
const maxHead = 64 << 10

// These TLS constants are from RFC 8446 and RFC 6066.
const (
	recordHandshake     = 22
	messageClientHello  = 1
	extensionServerName = 0
	versionAndRandom    = 2 + 32 // A ClientHello begins with 2 bytes of version and 32 random bytes.
)

// alertAccessDenied is the fatal TLS alert that clients report as "access denied".
var alertAccessDenied = []byte{21, 3, 3, 0, 2, 2, 49}

// readHello reads a TLS ClientHello, which may span many packets and TLS records. It returns the server name, or "" if
// there is no valid one. It also returns all bytes that it has read. readHello does not use crypto/tls, because that
// package refuses server names with a final dot, and Python and Node.js send such names.
func readHello(r io.Reader, throttle throttleFunc) (name string, read []byte) {
	var seen, message bytes.Buffer
	r = io.TeeReader(io.LimitReader(r, maxHead), &seen)
	for throttle(1) == nil {
		var header [5]byte
		if _, err := io.ReadFull(r, header[:]); err != nil || header[0] != recordHandshake {
			break
		}
		if _, err := io.CopyN(&message, r, int64(binary.BigEndian.Uint16(header[3:]))); err != nil {
			break
		}
		var kind uint8
		var hello cryptobyte.String
		s := cryptobyte.String(message.Bytes())
		complete := s.ReadUint8(&kind) && s.ReadUint24LengthPrefixed(&hello)
		if complete {
			if kind == messageClientHello {
				name = serverName(hello)
			}
			break
		}
	}
	return name, seen.Bytes()
}

// serverName returns the server name in a ClientHello. It returns "" unless there is exactly one name. With several
// names, the server might use a different name than the one that the agent has checked.
func serverName(hello cryptobyte.String) (name string) {
	var session, ciphers, compressions, extensions cryptobyte.String
	wellFormed := hello.Skip(versionAndRandom) &&
		hello.ReadUint8LengthPrefixed(&session) &&
		hello.ReadUint16LengthPrefixed(&ciphers) &&
		hello.ReadUint8LengthPrefixed(&compressions) &&
		hello.ReadUint16LengthPrefixed(&extensions) &&
		hello.Empty()
	if !wellFormed {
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
		var nameType uint8 // The type 0 stands for a host name.
		hasOneHostName := data.ReadUint16LengthPrefixed(&list) && data.Empty() &&
			list.ReadUint8(&nameType) && nameType == 0 &&
			list.ReadUint16LengthPrefixed(&text) && list.Empty()
		if found || !hasOneHostName {
			return ""
		}
		found = true
		name, _ = hostlist.Name(string(text))
	}
	return name
}
