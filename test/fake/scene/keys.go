package scene

import (
	"fmt"
	"time"

	"ecs/control/auth"
	"ecs/control/state"
	"ecs/internal/access"
)

// Admin and Reader are keys of a scene that has had AddKeys. Both have Secret, and Reader is in the team etl.
const Admin, Reader = "admin", "reader"

// AddKeys adds Admin, Reader, and n keys of several teams, of which some are rotated, revoked or expired.
func (s *Scene) AddKeys(n int) *Scene {
	const day = 24 * time.Hour
	now, hash := time.Now(), auth.HashSecret(Secret)
	put := func(k access.Key) { s.apply(now.Add(-90*day), state.PutKey{Key: k}) }
	put(access.Key{ID: Admin, Role: access.Admin, Hash: hash})
	put(access.Key{ID: Reader, Role: access.Read, Hash: hash, Team: "etl"})
	for i := range n {
		k := access.Key{ID: fmt.Sprintf("k%015x", i*7919), Name: fmt.Sprint("person-", i), Hash: hash,
			Role: access.Roles()[i%3], Team: fmt.Sprintf("analytics-%03d", i/6)}
		if i%12 == 0 {
			k.Ceilings = access.Ceilings{Running: 20, Memory: 64 << 30, Registries: []string{"docker.io", "ghcr.io/acme"}}
		}
		if i%2 == 1 {
			k.ExpiresAt = now.Add(time.Duration(i%9-2) * 10 * day)
		}
		put(k)
		switch i % 7 {
		case 1, 2:
			s.apply(now.Add(-3*day), state.NoteKeyUse{IDs: []string{k.ID}})
		case 3:
			s.apply(now.Add(-time.Hour), state.RotateKey{ID: k.ID, Hash: "new", Overlap: day, By: Admin})
		case 4:
			s.apply(now.Add(-12*day), state.RevokeKey{ID: k.ID, By: Admin})
		}
	}
	return s
}
