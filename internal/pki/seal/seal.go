// Package seal encrypts data that only control nodes may read (registry credentials,
// secret environment variables) before it enters the replicated log. It also computes
// keyed hashes of request bodies, so that the log holds no plain hash of a secret.
//
// It has no state except its key and starts no goroutines.
package seal

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
)

// KeySize is the size of a cluster key in bytes.
const KeySize = 32

// ErrOpen is returned if data can't be decrypted: it was encrypted with another key, is
// bound to something else, or is damaged. The error deliberately does not say which.
var ErrOpen = errors.New("can't decrypt: another key or purpose, or damaged data")

const (
	version1  = 1
	saltSize  = 16
	nonceSize = 12
	tagSize   = 16
	overhead  = 1 + saltSize + nonceSize + tagSize

	labelSeal = "ecs seal v1"
	labelMAC  = "ecs mac v1"
)

// NewKey generates a new cluster key of KeySize bytes.
func NewKey() ([]byte, error) {
	key := make([]byte, KeySize)
	if _, err := rand.Read(key); err != nil {
		return nil, fmt.Errorf("generate a key: %w", err)
	}
	return key, nil
}

// Box encrypts and decrypts with one cluster key. It is safe for concurrent use.
type Box struct {
	seal []byte // the key of each message is derived from it
	mac  []byte
}

// NewBox returns a Box for a cluster key, which must have KeySize bytes. The key is only
// used to derive other keys.
func NewBox(key []byte) (*Box, error) {
	if len(key) != KeySize {
		return nil, fmt.Errorf("cluster key has %d bytes, want %d", len(key), KeySize)
	}
	sealKey, err := hkdf.Key(sha256.New, key, nil, labelSeal, KeySize)
	if err != nil {
		return nil, fmt.Errorf("derive the encryption key: %w", err)
	}
	macKey, err := hkdf.Key(sha256.New, key, nil, labelMAC, KeySize)
	if err != nil {
		return nil, fmt.Errorf("derive the MAC key: %w", err)
	}
	return &Box{seal: sealKey, mac: macKey}, nil
}

// Seal encrypts plain. The result can only be decrypted with the same bound (the task's
// id), which is not part of it. The result is a few dozen bytes longer than plain and
// different each time.
//
// Layout: version, salt, nonce, AES-256-GCM of plain. Every message has its own key,
// derived from the salt: with a single key, random nonces would be safe for only 2^32
// messages.
func (b *Box) Seal(plain, bound []byte) ([]byte, error) {
	sealed := make([]byte, 1+saltSize+nonceSize, overhead+len(plain))
	sealed[0] = version1
	if _, err := rand.Read(sealed[1:]); err != nil {
		return nil, fmt.Errorf("generate a salt: %w", err)
	}
	salt, nonce := sealed[1:1+saltSize], sealed[1+saltSize:]
	aead, err := b.messageCipher(salt)
	if err != nil {
		return nil, err
	}
	return aead.Seal(sealed, nonce, plain, bound), nil
}

// Open decrypts the result of Seal. It fails with ErrOpen.
func (b *Box) Open(sealed, bound []byte) ([]byte, error) {
	if len(sealed) < overhead || sealed[0] != version1 {
		return nil, ErrOpen
	}
	salt := sealed[1 : 1+saltSize]
	nonce := sealed[1+saltSize : 1+saltSize+nonceSize]
	aead, err := b.messageCipher(salt)
	if err != nil {
		return nil, err
	}
	plain, err := aead.Open(nil, nonce, sealed[1+saltSize+nonceSize:], bound)
	if err != nil {
		return nil, ErrOpen
	}
	return plain, nil
}

// MAC returns a keyed hash of data, 32 bytes, which is the same on every node with the
// cluster key.
func (b *Box) MAC(data []byte) []byte {
	h := hmac.New(sha256.New, b.mac)
	h.Write(data)
	return h.Sum(nil)
}

func (b *Box) messageCipher(salt []byte) (cipher.AEAD, error) {
	key, err := hkdf.Key(sha256.New, b.seal, salt, labelSeal, KeySize)
	if err != nil {
		return nil, fmt.Errorf("derive a message key: %w", err)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("prepare AES: %w", err)
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		return nil, fmt.Errorf("prepare GCM: %w", err)
	}
	return aead, nil
}
