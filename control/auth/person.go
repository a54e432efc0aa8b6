package auth

import (
	"crypto/hmac"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"

	"ecs/internal/access"
)

// personMACBytes is how much of a MAC a person's secret has. It equals the size of a random secret.
const personMACBytes = 16

// PersonSecret returns a secret for a person's key, which ends at a time in whole seconds. The secret is that time and
// a MAC, so every control node can check it, and a login stores nothing.
func PersonSecret(mac MAC, key *access.Key, until time.Time) string {
	sum := mac(fmt.Appendf(nil, "ecs person secret v1\x00%q%q%d", key.ID, key.Hash, until.Unix()))
	return strconv.FormatInt(until.Unix(), 36) + "." + hex.EncodeToString(sum[:personMACBytes])
}

// AcceptPersons makes the Keyring accept the secrets that PersonSecret makes with mac. Call it before any other method.
func (k *Keyring) AcceptPersons(mac MAC) { k.personMAC = mac }

// personEntry returns the entry that matches all secrets of a person that have not expired.
func (k *Keyring) personEntry(key *access.Key) entry {
	e := storedEntry(key, key.Hash)
	e.Person = key.Person()
	e.hash = hash{stored: key.Hash, matches: func(secret string) bool {
		return k.isPersonSecret(key, secret) && k.now().Before(endOfSecret(secret))
	}}
	return e
}

// isPersonSecret reports whether a secret was made for a key. It may have expired.
func (k *Keyring) isPersonSecret(key *access.Key, secret string) bool {
	if k.personMAC == nil {
		return false
	}
	return hmac.Equal([]byte(secret), []byte(PersonSecret(k.personMAC, key, endOfSecret(secret))))
}

// endOfSecret returns the time in an unchecked secret of a person.
func endOfSecret(secret string) time.Time {
	digits, _, _ := strings.Cut(secret, ".")
	seconds, _ := strconv.ParseInt(digits, 36, 64) // isPersonSecret refuses a malformed secret
	return time.Unix(seconds, 0)
}

// callerWith returns the principal of a caller whose secret matches the entry.
func (e entry) callerWith(secret string) access.Principal {
	who := e.Principal
	if who.Person != "" {
		who.Until = endOfSecret(secret)
	}
	return who
}
