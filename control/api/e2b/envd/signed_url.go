package envd

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding"
	"encoding/base64"
	"errors"
	"hash"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"ecs/control/api/e2b"
	"ecs/control/api/route"
)

// signature is the credential in a URL from uploadUrl or downloadUrl. The SDK computes it without asking the server, as the SHA-256 of
// PATH:OPERATION:USER:TOKEN, followed by :EXPIRY if the URL expires. It is not safe for concurrent use.
type signature struct {
	sum    []byte
	before []byte // the state of the hash before the token, so that a long path is hashed only once
	after  string

	hash    hash.Hash
	scratch []byte
}

// isSigned reports whether a request transfers a file, and has a signature in place of an access token.
func isSigned(r *route.Request) bool {
	return r.Route.Path == "/files" && r.Header.Get(e2b.HeaderToken) == "" && r.URL.Query().Has("signature")
}

// parseSignature returns the signature of a request, unless it is malformed or has expired.
func parseSignature(method string, q url.Values, now time.Time) (*signature, error) {
	text, versioned := strings.CutPrefix(q.Get("signature"), "v1_")
	sum, err := base64.RawStdEncoding.DecodeString(text)
	if !versioned || err != nil || len(sum) != sha256.Size {
		return nil, errors.New("the signature is malformed; use the address exactly as the SDK has returned it")
	}
	if strings.Contains(q.Get("username"), ":") { // otherwise the end of a signed path could pass for the operation and the user
		return nil, errors.New("the user of a signed address must not contain a colon")
	}
	s := &signature{sum: sum, hash: sha256.New()}
	if q.Has("signature_expiration") {
		expiry, err := strconv.ParseInt(q.Get("signature_expiration"), 10, 64)
		if err != nil {
			return nil, errors.New("signature_expiration must be a whole number of seconds since 1970")
		}
		if expiry < now.Unix() {
			return nil, errors.New("signature is already expired") // clients may expect E2B's words
		}
		s.after = ":" + strconv.FormatInt(expiry, 10)
	}
	operation := "read"
	if method == http.MethodPost {
		operation = "write"
	}
	s.hash.Write([]byte(q.Get("path") + ":" + operation + ":" + q.Get("username") + ":"))
	s.before, err = s.hash.(encoding.BinaryMarshaler).MarshalBinary()
	return s, err
}

// madeWith reports whether the signature was made with an access token.
func (s *signature) madeWith(token string) bool {
	if s.hash.(encoding.BinaryUnmarshaler).UnmarshalBinary(s.before) != nil {
		return false
	}
	s.scratch = append(append(s.scratch[:0], token...), s.after...)
	s.hash.Write(s.scratch)
	return hmac.Equal(s.hash.Sum(s.scratch[:0]), s.sum)
}
