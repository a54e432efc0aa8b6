// Package webhook calls the webhooks of finished tasks and batches. The replicated state has the
// deliveries that wait. The leader repeats each until its receiver accepts it or it expires, and then
// removes it. Tries and pauses are only in the leader's memory, so a new leader begins again, and a
// receiver may get an event twice.
package webhook

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/armon/go-metrics"

	"ecs/control/peer"
	"ecs/control/state"
	"ecs/control/webhook/target"
	"ecs/internal/pki/seal"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// askTimeout limits how long a list waits for the leader to tell about its tries.
const askTimeout = time.Second

// State is the replicated state, as the leader reads and changes it.
type State interface {
	Snapshot() *state.Snapshot
	Propose(ctx context.Context, cmd state.Command, what string) (state.Outcome, error)
}

// Config is what New needs.
type Config struct {
	State State
	Seal  *seal.Box
	// Dial, if set, replaces the machine's network, and with it the guard of Lead.
	Dial    func(ctx context.Context, network, addr string) (net.Conn, error)
	Log     *slog.Logger
	Metrics *metrics.Metrics
}

// Sender calls webhooks while its node leads. Its methods may be called concurrently.
type Sender struct {
	cfg Config

	mu     sync.Mutex
	failed map[string]*ecsv1.DeliveryTries // by the id of the task or batch; the values never change
}

// New returns a Sender.
func New(cfg Config) *Sender {
	return &Sender{cfg: cfg, failed: make(map[string]*ecsv1.DeliveryTries)}
}

// Lead sends the deliveries until ctx ends or the log refuses an entry. guard says which addresses may be
// called. If paused is set, or the cluster is a copy, Lead returns at once and the deliveries wait.
func (s *Sender) Lead(ctx context.Context, guard target.Guard, paused bool) error {
	if s.cfg.State.Snapshot().CopyOf() != "" {
		s.cfg.Log.Info("no webhook is called, because this cluster is a copy")
		return nil
	}
	if paused {
		s.cfg.Log.Warn("no webhook is called, because of the setting webhook_pause")
		return nil
	}
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		clear(s.failed)
	}()
	return newTerm(s, guard).run(ctx)
}

// note keeps the failed tries of a delivery. Nil forgets them.
func (s *Sender) note(of string, tries *ecsv1.DeliveryTries) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if tries == nil {
		delete(s.failed, of)
	} else {
		s.failed[of] = tries
	}
}

// Tries returns the failed calls of this node for the tasks and batches with these ids. It knows
// none unless this node leads.
func (s *Sender) Tries(ids []string) map[string]*ecsv1.DeliveryTries {
	s.mu.Lock()
	defer s.mu.Unlock()
	found := make(map[string]*ecsv1.DeliveryTries)
	for _, id := range ids {
		if tries := s.failed[id]; tries != nil {
			found[id] = tries
		}
	}
	return found
}

// LeadersTries returns a function like Tries that asks the leader, and finds nothing if that does not answer.
func (s *Sender) LeadersTries(peers *peer.Client) func(context.Context, []string) map[string]*ecsv1.DeliveryTries {
	return func(ctx context.Context, ids []string) map[string]*ecsv1.DeliveryTries {
		if peers.Leads() {
			return s.Tries(ids)
		}
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		answer, err := peer.AskLeader(ctx, peers, rpc.PeersClient.Tries, &ecsv1.TriesRequest{Of: ids}, "ask the leader about webhooks")
		if err != nil {
			s.cfg.Log.DebugContext(ctx, "the tries of webhooks are unknown", "err", err)
		}
		return answer.GetTries()
	}
}
