package codec

import (
	"testing"
	"time"

	"ecs/proto/api"
)

func FuzzParsePortLink(f *testing.F) {
	for _, body := range []string{"", `{"expires_in":"720h"}`, `{"expires_in":"721h"}`, `{"expires_in":"1ms"}`} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if lifetime, err := ParsePortLink(body); err == nil && (lifetime < time.Second || lifetime > api.MaxLinkLifetime) {
			t.Errorf("%q gives the lifetime %s", body, lifetime)
		}
	})
}
