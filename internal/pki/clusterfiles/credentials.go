package clusterfiles

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strings"
	"unicode"

	"golang.org/x/crypto/bcrypt"

	"ecs/internal/text/textfile"
)

// Credentials are an API key and its secret.
type Credentials struct{ Key, Secret string }

// NewCredentials generates a key and a secret with 128 random bits each, in hex.
func NewCredentials() Credentials {
	draw := func() string {
		raw := make([]byte, 16)
		rand.Read(raw) // never fails, see its documentation
		return hex.EncodeToString(raw)
	}
	return Credentials{Key: draw(), Secret: draw()}
}

// String returns key:secret.
func (c Credentials) String() string { return c.Key + ":" + c.Secret }

// ReadCredentials reads a file with KEY:SECRET, as any editor saves it. Its errors never quote the file's content.
func ReadCredentials(file string) (Credentials, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return Credentials{}, err
	}
	text, err := textfile.Decode(content)
	if err != nil {
		return Credentials{}, fmt.Errorf("%s: %w", file, err)
	}
	key, secret, _ := strings.Cut(string(text), ":")
	c := Credentials{Key: strings.TrimSpace(key), Secret: strings.TrimSpace(secret)}
	if c.Key == "" || c.Secret == "" || strings.ContainsFunc(c.String(), unicode.IsControl) {
		return Credentials{}, fmt.Errorf("%s must contain one line with KEY:SECRET, and nothing else", file)
	}
	return c, nil
}

// AppendHtpasswd adds keys with bcrypt hashes of their secrets to an htpasswd file. A new
// file is readable only by its owner.
func AppendHtpasswd(file string, keys ...Credentials) error {
	var text []byte
	for _, c := range keys {
		hash, err := bcrypt.GenerateFromPassword([]byte(c.Secret), bcrypt.DefaultCost)
		if err != nil {
			return fmt.Errorf("hash a secret: %w", err)
		}
		text = fmt.Appendf(text, "%s:%s\n", c.Key, hash)
	}
	f, err := os.OpenFile(file, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	missing, err := lacksNewline(f)
	if err == nil && missing {
		text = append([]byte("\n"), text...)
	}
	if err == nil {
		_, err = f.Write(text)
	}
	return errors.Join(err, f.Close())
}

// lacksNewline reports whether the last line of f, which may have been edited, has no
// newline.
func lacksNewline(f *os.File) (bool, error) {
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return false, err
	}
	last := make([]byte, 1)
	_, err = f.ReadAt(last, info.Size()-1)
	return last[0] != '\n', err
}
