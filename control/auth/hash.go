package auth

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"strings"

	"github.com/tg123/go-htpasswd"
	"golang.org/x/crypto/bcrypt"
)

const (
	// sha256Prefix starts a stored SHA-256 of a random secret, which is in hex.
	sha256Prefix = "$sha256$"
	// maxBcrypt is how many bytes of a secret bcrypt uses. A longer secret is refused:
	// bcrypt would accept every secret that begins with the same 72 bytes.
	maxBcrypt = 72
)

// hash is the stored hash of a secret.
type hash struct {
	stored  string
	slow    bool // comparing takes milliseconds, by design of the hash
	matches func(secret string) bool
}

// HashSecret returns the hash that is stored for a secret of 128 random bits. Such a
// secret can't be guessed, so a fast hash is safe.
func HashSecret(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return sha256Prefix + hex.EncodeToString(sum[:])
}

// HashForFirstRelease is HashSecret while some control nodes can only check bcrypt.
func HashForFirstRelease(secret string) (string, error) {
	hash, err := bcrypt.GenerateFromPassword([]byte(secret), bcrypt.DefaultCost)
	return string(hash), err
}

// CheckStoredHash returns an error if text is not a hash that HashSecret or
// HashForFirstRelease returns. The error does not contain it.
func CheckStoredHash(text string) error {
	if sum, fast := strings.CutPrefix(text, sha256Prefix); fast {
		if raw, err := hex.DecodeString(sum); err == nil && len(raw) == sha256.Size && strings.ToLower(sum) == sum {
			return nil
		}
	} else if _, err := bcrypt.Cost([]byte(text)); err == nil {
		return nil
	}
	return errors.New("not the hash of a secret: want $sha256$ and its SHA-256 in hexadecimal, or a bcrypt hash")
}

// MatchesStoredHash reports whether HashSecret or HashForFirstRelease has returned stored for a secret.
func MatchesStoredHash(stored, secret string) bool { return parseStoredHash(stored).matches(secret) }

// parseStoredHash parses a hash that HashSecret or HashForFirstRelease returned.
func parseStoredHash(stored string) hash {
	if !strings.HasPrefix(stored, sha256Prefix) {
		return bcryptHash(stored)
	}
	return hash{stored: stored, matches: func(secret string) bool {
		return subtle.ConstantTimeCompare([]byte(HashSecret(secret)), []byte(stored)) == 1
	}}
}

func bcryptHash(stored string) hash {
	return hash{stored: stored, slow: true, matches: func(secret string) bool {
		return len(secret) <= maxBcrypt && bcrypt.CompareHashAndPassword([]byte(stored), []byte(secret)) == nil
	}}
}

// parseFileHash parses the hash of an htpasswd line. It accepts salted hashes only:
// people choose these secrets, so plain text and unsalted SHA-1 are not safe. Errors
// never contain the hash.
func parseFileHash(stored string) (hash, error) {
	if strings.HasPrefix(stored, "$2") {
		if _, err := bcrypt.Cost([]byte(stored)); err != nil {
			return hash{}, errors.New("not a valid bcrypt hash")
		}
		return bcryptHash(stored), nil
	}
	for _, accept := range []htpasswd.PasswdParser{htpasswd.AcceptMd5, htpasswd.AcceptCryptSha} {
		if p, err := accept(stored); err == nil && p != nil {
			return hash{stored: stored, slow: true, matches: p.MatchesPassword}, nil
		}
	}
	return hash{}, errors.New("not a bcrypt, apr1 or SHA-crypt hash")
}
