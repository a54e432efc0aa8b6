package control

import (
	"context"

	"ecs/control/store/backups"
	"ecs/internal/backupfile"
	"ecs/internal/wait"
)

func (s *Server) backupsConfig() backups.Config {
	c := backups.Config{Cluster: s.cfg.Cluster, Node: s.cfg.Name, State: s.peers, Store: s.objects,
		Monitor: s.monitor, Term: s.replica.Term, Log: s.cfg.Log,
		Policy: func() backups.Policy { return s.settings.Current().Backups }}
	if signer := s.cfg.Authority; signer != nil {
		c.Keys = func() backupfile.Keys {
			return backupfile.Keys{Authority: signer.CA.CertPEM(), AuthorityKey: signer.CA.KeyPEM(),
				Gossip: s.cfg.Gossip.Keys.Ring().Keys[0], Seal: signer.SealKey, Settings: signer.Settings}
		}
	}
	return c
}

// runForBackups runs a loop of backups.Service until ctx ends. A restored node waits while the earlier cluster may
// still run, because its backups would pass for the newest ones of that cluster.
func (s *Server) runForBackups(ctx context.Context, loop func(context.Context) error) error {
	if err := wait.Signal(ctx, s.peers.Synced()); err != nil {
		return err
	}
	return s.Membership.Undisputed(ctx, loop)
}
