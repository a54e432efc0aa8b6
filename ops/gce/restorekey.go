package gce

import (
	"fmt"
	"os"
	"time"

	"ecs/control/auth"
	apikeys "ecs/internal/access"
)

// admitOperator makes sure that the file beside deployment.json has an admin key of the restored cluster. The
// machines have no SSH, so an operator who has lost that file would have no other way in.
func (r *Restoration) admitOperator() error {
	local := r.m.d.Local()
	own, err := local.drawFirstKey()
	if err != nil {
		return err
	}
	if known := r.Saved.Restored().Key(own.Key); known != nil {
		if known.ValidAt(time.Now()) && auth.MatchesStoredHash(known.Hash, own.Secret) {
			return nil
		}
		if err := os.Remove(local.KeyFile); err != nil { // the key is revoked, rotated or expired, and stays so
			return err
		}
		if own, err = local.drawFirstKey(); err != nil {
			return err
		}
	}
	key := apikeys.Key{ID: own.Key, Hash: auth.HashSecret(own.Secret), Name: "restore", Role: apikeys.Admin}
	if err := r.Saved.AddKey(key); err != nil {
		return fmt.Errorf("add an admin key to the backup: %w; write one that it has into %s, as KEY:SECRET", err, local.KeyFile)
	}
	r.m.project.say("the restored cluster gets an additional admin key with the name %q, which is in %s", key.Name, local.KeyFile)
	return nil
}
