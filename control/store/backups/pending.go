package backups

import (
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"ecs/control/state"
)

// Each cause but the admins can start extraAtOnce backups, and then one every extraEvery. Its further changes wait for
// the next backup.
const (
	extraAtOnce = 30
	extraEvery  = 10 * time.Minute
)

// pendingChanges decides which changes in state.Backups.Pending get an extra backup. Every control node keeps its own
// account, and charges it no matter which node makes the backup. So a follower does not step in for a change that the
// leader leaves on purpose. Its methods are safe for concurrent use.
type pendingChanges struct {
	cfg *Config

	mu      sync.Mutex
	budgets map[string]*rate.Limiter // by cause; only those that are not full
	granted map[string]grant         // by cause
}

// grant entitles a cause to one complete backup, however many attempts that takes.
type grant struct {
	index uint64    // of the change that the backup must contain
	since time.Time // by this node's clock
}

func newPendingChanges(cfg *Config) *pendingChanges {
	return &pendingChanges{cfg: cfg, budgets: make(map[string]*rate.Limiter), granted: make(map[string]grant)}
}

// longestWait returns how long this node has known of a change that gets an extra backup. waits is false if there is no
// such change.
func (p *pendingChanges) longestWait() (longest time.Duration, waits bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := p.cfg.State.Snapshot().Backups()
	last, _ := lastComplete(all)
	maps.DeleteFunc(p.granted, func(cause string, g grant) bool { return all.Pending[cause] == 0 || g.index <= last.To })
	maps.DeleteFunc(p.budgets, func(_ string, b *rate.Limiter) bool { return b.Tokens() >= extraAtOnce })
	for cause, index := range all.Pending {
		if _, has := p.granted[cause]; !has && p.charge(cause) {
			p.granted[cause] = grant{index: index, since: time.Now()}
		}
	}
	for _, g := range p.granted {
		longest = max(longest, time.Since(g.since))
	}
	return longest, len(p.granted) > 0
}

// charge takes one backup from the budget of a cause, and reports whether there was one. The last space of a store is
// left to the admins and to the regular backups.
func (p *pendingChanges) charge(cause string) bool {
	if cause == state.CauseAdmins {
		return true
	}
	if p.budgets[cause] == nil {
		p.budgets[cause] = rate.NewLimiter(rate.Every(extraEvery), extraAtOnce)
	}
	return !p.cfg.Monitor.LacksSpace() && p.budgets[cause].Allow()
}
