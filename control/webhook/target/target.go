// Package target is the receiver of a webhook: its URL and secret, their sealed form in the
// replicated state, and the addresses that may be called. A URL may contain a token, so no error
// of this package contains any part of one.
package target

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	ecsv1 "ecs/proto/ecs/v1"
)

const (
	maxURL         = 2048 // bytes
	secretPrefix   = "whsec_"
	minKey, maxKey = 24, 64 // bytes, as Standard Webhooks prescribes
)

// Target is the receiver of a webhook.
type Target struct {
	URL *url.URL
	Key []byte // signs the calls
}

// number matches the last label of a host that some resolvers read as an address, such as 127.1
// or 0x7f000001. No top-level domain has that form.
var number = regexp.MustCompile(`(?i)(^|\.)([0-9]+|0x[0-9a-f]*)\.?$`)

// ParseURL parses the URL of a webhook. Its error completes a sentence about the URL.
func ParseURL(text string) (*url.URL, error) {
	if len(text) > maxURL {
		return nil, fmt.Errorf("must have at most %d bytes", maxURL)
	}
	if strings.ContainsFunc(text, unprintable) {
		return nil, errors.New("must not contain spaces or characters outside of ASCII: encode them with %, and a host's name with Punycode")
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || strings.ContainsFunc(u.Host, unprintable) {
		return nil, errors.New("must be a URL such as https://example.com/hook, with http or https")
	}
	if port, err := strconv.ParseUint(u.Port(), 10, 16); u.Port() != "" && (err != nil || port == 0) {
		return nil, errors.New("must have a port from 1 to 65535")
	}
	if _, err := netip.ParseAddr(u.Hostname()); err != nil && number.MatchString(u.Hostname()) {
		return nil, errors.New("must have a name as its host, or an address in its usual form")
	}
	return u, nil
}

func unprintable(c rune) bool { return c <= ' ' || c > '~' }

// ParseSecret returns the key in a secret. Its error completes a sentence about the secret.
func ParseSecret(text string) ([]byte, error) {
	encoded, ok := strings.CutPrefix(text, secretPrefix)
	key, err := base64.StdEncoding.DecodeString(encoded)
	if !ok || err != nil || len(key) < minKey || len(key) > maxKey {
		return nil, fmt.Errorf("must be %s followed by %d to %d random bytes in base64, as from `echo %[1]s$(openssl rand -base64 32)`", secretPrefix, minKey, maxKey)
	}
	return key, nil
}

// Sign returns the header webhook-signature of a call with these other headers and this body.
func (t *Target) Sign(id, timestamp string, body []byte) string {
	mac := hmac.New(sha256.New, t.Key)
	fmt.Fprintf(mac, "%s.%s.%s", id, timestamp, body)
	return "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

// bound ties a sealed target to its purpose and its owner. It is not tied to a task or a batch, so
// that a batch can pass it on to the batch that repeats its items.
func bound(owner string) []byte { return []byte("webhook of " + owner) }

// Seal encrypts the target for the replicated state, with seal.Box.Seal.
func (t *Target) Seal(seal func(plain, bound []byte) ([]byte, error), owner string) ([]byte, error) {
	plain, err := proto.Marshal(&ecsv1.WebhookTarget{Url: t.URL.String(), Key: t.Key})
	if err != nil {
		return nil, fmt.Errorf("encode a webhook: %w", err)
	}
	return seal(plain, bound(owner))
}

// Open is the inverse of Seal, with seal.Box.Open.
func Open(open func(sealed, bound []byte) ([]byte, error), sealed []byte, owner string) (*Target, error) {
	plain, err := open(sealed, bound(owner))
	if err != nil {
		return nil, err
	}
	var m ecsv1.WebhookTarget
	if proto.Unmarshal(plain, &m) == nil {
		if u, err := url.Parse(m.GetUrl()); err == nil {
			return &Target{URL: u, Key: m.GetKey()}, nil
		}
	}
	return nil, errors.New("the decrypted webhook has an unexpected format")
}
