package gossip

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"ecs/internal/wait"
)

// timing holds the intervals for joining.
type timing struct {
	// rejoin is the interval for trying known addresses that are not members. memberlist
	// forgets dead members, so after a longer partition the two sides would never find
	// each other again (memberlist issue 222).
	rejoin time.Duration
	// firstRetry is the wait after an attempt that found no new member; it doubles up to
	// rejoin, or up to lastRetry if this member is alone.
	firstRetry, lastRetry time.Duration
	dial                  time.Duration // timeout of connections and of exchanges over them
}

func timingOf(fast bool) timing {
	if fast {
		return timing{rejoin: 5 * time.Second, firstRetry: 50 * time.Millisecond, lastRetry: time.Second, dial: time.Second}
	}
	return timing{rejoin: 15 * time.Second, firstRetry: 100 * time.Millisecond, lastRetry: 5 * time.Second, dial: 5 * time.Second}
}

// joinAtOnce is how many addresses are tried together. One that answers is enough for
// both sides to learn of all members; the others are tried in case some are permanently
// gone.
const joinAtOnce = 5

const (
	// afterFinding is the wait after an attempt that found new members. Those that answered
	// may not have known all others.
	afterFinding = time.Second
	// rejoiningAgents is how many agents of a larger cluster make an attempt in each interval, on
	// average. An attempt sends the list of all members in both directions, so if all agents
	// missed a control node and made one, that would cost it the square of their number.
	rejoiningAgents = 30
)

// keepJoined tries to reach known addresses at which memberlist has no member. The interval
// grows while that finds no new members.
//
// A control node also exchanges its list with the other control nodes after its own metadata or
// its list has changed. They wait for each other's news, which can take minutes by gossip if
// many agents have news too.
func (m *Members) keepJoined(ctx context.Context, list *memberlist.Memberlist, network *network) {
	backoff := wait.Backoff{First: m.times.firstRetry}
	var updated <-chan struct{}
	control, news := m.Self().isControl(), false
	if control {
		updated = m.updated
	}
	for {
		before := m.others()
		addrs := m.missing(ctx, network)
		if control && news {
			addrs = append(addrs, m.otherControls()...)
		}
		if !control && rand.N(before+1) >= rejoiningAgents {
			addrs = nil
		}
		answered := m.join(list, addrs)
		pause := afterFinding
		if news = answered > 0 && m.others() > before; news {
			m.cfg.Logger.Info("gossip joined", "answered", answered, "asked", len(addrs), "members", m.others()+1)
			backoff.Reset()
		} else {
			backoff.Longest = m.times.rejoin
			if m.others() == 0 {
				backoff.Longest = m.times.lastRetry // being alone is worse than missing some members
			}
			pause = backoff.Next()
		}
		select {
		case <-time.After(pause + rand.N(pause/4+1)): // so that not all members rejoin at the same moment after a partition
		case <-updated:
			news = true
		case <-ctx.Done():
			return
		}
	}
}

// otherControls returns the addresses of the other control nodes that are listed.
func (m *Members) otherControls() (addrs []string) {
	for _, other := range m.Controls() {
		if other.GossipAddr != m.Addr() {
			addrs = append(addrs, other.GossipAddr)
		}
	}
	return addrs
}

// missing returns some known addresses, chosen at random, at which memberlist has no member.
func (m *Members) missing(ctx context.Context, network *network) []string {
	known := append(slices.Clone(m.cfg.Join), m.joiner.given()...)
	if m.cfg.Rejoin != nil {
		known = append(known, m.cfg.Rejoin(ctx, m.Controls())...)
	}
	present := m.liveAddrs()
	rand.Shuffle(len(known), func(i, j int) { known[i], known[j] = known[j], known[i] })
	var missing []string
	for _, addr := range known {
		if present[addr] {
			continue // needs no name server
		}
		resolved, err := network.resolve(ctx, addr)
		if err != nil {
			m.cfg.Logger.Debug("gossip address not resolved", "addr", addr, "err", err)
			continue
		}
		if !slices.ContainsFunc(resolved, func(r string) bool { return present[r] }) {
			missing = append(missing, resolved...)
		}
		if len(missing) >= joinAtOnce {
			break
		}
	}
	return missing
}

// join exchanges the full state with each address and returns how many answered.
func (m *Members) join(list *memberlist.Memberlist, addrs []string) int {
	var joining sync.WaitGroup
	answered := make(chan string, len(addrs))
	for _, addr := range slices.Compact(slices.Sorted(slices.Values(addrs))) {
		joining.Go(func() {
			if _, err := list.Join([]string{addr}); err != nil {
				m.cfg.Logger.Debug("gossip join failed", "addr", addr, "err", err)
				return
			}
			answered <- addr
		})
	}
	joining.Wait()
	return len(answered)
}

// joiner holds what Join needs from a running member.
type joiner struct {
	mu struct {
		sync.Mutex
		list    *memberlist.Memberlist
		network *network
		addrs   []string // the addresses passed to Join
	}
}

func (j *joiner) open(list *memberlist.Memberlist, network *network) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.mu.list, j.mu.network = list, network
}

func (j *joiner) given() []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.mu.addrs)
}

// Join tries further addresses, host:port, now and whenever a member is missing later. It
// returns once one of them has answered. Its error lists the failure of each address.
func (m *Members) Join(ctx context.Context, addrs []string) error {
	if err := wait.Signal(ctx, m.ready); err != nil {
		return err
	}
	m.joiner.mu.Lock()
	list, network := m.joiner.mu.list, m.joiner.mu.network
	m.joiner.mu.Unlock()
	var faults []error
	for _, addr := range addrs {
		resolved, err := network.resolve(ctx, addr)
		if err == nil {
			_, err = list.Join(resolved)
			err = onOneLine(err)
		}
		if err != nil {
			faults = append(faults, fmt.Errorf("%s: %w", addr, err))
		}
	}
	if len(faults) == len(addrs) {
		return &NoMemberError{Cluster: m.cfg.Label, Err: errors.Join(faults...)}
	}
	m.joiner.mu.Lock()
	defer m.joiner.mu.Unlock()
	m.joiner.mu.addrs = slices.Clone(addrs)
	return nil
}

// NoMemberError is returned if no member of the cluster could be joined. A wrong gossip key
// and missing members can't be distinguished.
type NoMemberError struct {
	Cluster string
	Err     error
}

func (e *NoMemberError) Error() string {
	return fmt.Sprintf("no member of cluster %s responds at the given addresses: %v. Make sure that this machine reaches that port, with TCP and UDP", e.Cluster, e.Err)
}

func (e *NoMemberError) Unwrap() error { return e.Err }

// onOneLine joins the errors of memberlist, which it reports as a list of several lines.
func onOneLine(err error) error {
	var list interface{ WrappedErrors() []error }
	if !errors.As(err, &list) {
		return err
	}
	var all []string
	for _, one := range list.WrappedErrors() {
		all = append(all, one.Error())
	}
	return errors.New(strings.Join(all, "; "))
}

// conflict is a second node with the name of a known one.
type conflict struct{ name, known, second string }

// conflictEvery is the minimum time between two reports of a conflict.
const conflictEvery = 10 * time.Second

// reportConflicts logs an error if two processes use one name. The second one can't join;
// the cause is a copied data directory or certificate. A node that returns with a new address
// looks the same until reclaimAfter has passed, and must not be emptied.
func (m *Members) reportConflicts(ctx context.Context) {
	for {
		select {
		case c := <-m.conflicts:
			m.cfg.Logger.Error("two nodes use one id, or a node has a new address, where it can join within a minute; "+
				"only if both addresses have a running node, give one of them an empty data directory",
				"member", c.name, "address", c.known, "second_address", c.second)
			if m.cfg.Metrics != nil {
				m.cfg.Metrics.IncrCounter([]string{"gossip", "conflict"}, 1)
			}
		case <-ctx.Done():
			return
		}
		if wait.Sleep(ctx, conflictEvery) != nil {
			return
		}
	}
}
