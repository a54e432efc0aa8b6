package api

import (
	"cmp"
	"fmt"
	"net/http"
	"time"

	"ecs/control/api/limit"
	"ecs/control/auth"
	"ecs/control/connlimit"
	"ecs/internal/access"
	"ecs/proto/api"
)

// Limits are the limits for callers on one node. 0 means no limit. Limits of a single key
// take precedence over the first three.
type Limits struct {
	KeyRate        int // requests a second of one key
	KeyConcurrency int // requests of one key at the same time, including long polls
	KeyQuota       int // tasks of one key that wait for a node, in the whole cluster

	// Of one address, for requests without a valid key. Those of a key count only until this node has
	// checked its secret.
	AddressRate, AddressConcurrency int
	DocsRate, DocsConcurrency       int // of one address, for routes that need no key
}

// DefaultLimits returns limits that are higher than one program with hundreds of parallel
// tasks needs, and much lower than the capacity of a node, so that no caller can use all
// of it. Many callers may share an address. One key may fill half of the queue.
func DefaultLimits() Limits {
	return Limits{KeyRate: 200, KeyConcurrency: 1000, KeyQuota: 50_000, AddressRate: 400, AddressConcurrency: 2000, DocsRate: 50, DocsConcurrency: 50}
}

// The names of the limits in problem documents.
const (
	limitKeyRate            = "key_rate"
	limitKeyConcurrency     = "key_concurrency"
	limitKeyQuota           = "key_quota"
	limitAddressRate        = "address_rate"
	limitAddressConcurrency = "address_concurrency"
	limitDocsRate           = "docs_rate"
	limitDocsConcurrency    = "docs_concurrency"
	limitLogsConcurrency    = "logs_concurrency"
	limitBodyRate           = "body_rate"
)

// maxSearches limits concurrent searches for log lines. Each one asks every node.
const maxSearches = 4

// maxCallers is how many keys and addresses the limiters remember.
const maxCallers = 10_000

// addressOf returns the client network that limits by address apply to.
func addressOf(r *http.Request) string { return connlimit.Network(r.RemoteAddr) }

// limiters has the limiters for everything that callers can use too much of.
type limiters struct {
	limits               Limits
	keys, addresses, doc *limit.Limiter
	logs                 *limit.Limiter // searches for log lines, by key
	searches             chan struct{}  // all searches for log lines in progress
	searchTimes          limit.RetryTimes
	tokens               *limit.Limiter // unknown join tokens, by address
	// Reading the bodies of refused requests: in total, and by address.
	discards          chan struct{}
	discardsByAddress *limit.Limiter
}

func newLimiters(l Limits) *limiters {
	return &limiters{limits: l, keys: limit.New(maxCallers), addresses: limit.New(maxCallers), doc: limit.New(maxCallers), tokens: limit.New(maxCallers),
		logs: limit.New(maxCallers), searches: make(chan struct{}, maxSearches), discards: make(chan struct{}, maxDiscards), discardsByAddress: limit.New(maxCallers)}
}

// startSearch starts a search for log lines. Call the returned function at its end.
func (g *limiters) startSearch(who string, now time.Time) (func(), error) {
	end, err := g.logs.Take(who, limit.Bound{AtOnce: 1}, [2]string{"", limitLogsConcurrency}, now)
	if err != nil {
		return nil, err
	}
	select {
	case g.searches <- struct{}{}:
		return func() { <-g.searches; g.searchTimes.Freed(1, time.Now()); end() }, nil
	default:
		end()
		return nil, &api.Problem{Code: api.CodeBusy, RetryAfter: g.searchTimes.Next(who, maxSearches, now), Detail: "too many searches for log lines are in progress on this node; try again or use another node"}
	}
}

// perSecond returns a bound that allows the requests of one second at once.
func perSecond(rate, atOnce int) limit.Bound {
	return limit.Bound{Rate: float64(rate), Burst: rate, AtOnce: atOnce}
}

func (g *limiters) docs(r *http.Request, now time.Time) (func(), error) {
	return g.doc.Take(addressOf(r), perSecond(g.limits.DocsRate, g.limits.DocsConcurrency),
		[2]string{limitDocsRate, limitDocsConcurrency}, now)
}

// address counts a request for its address while the caller is unknown. Call end when the caller was
// checked: the request of a valid key does not count any more.
func (g *limiters) address(r *http.Request, now time.Time) (end func(valid bool), err error) {
	who, b := addressOf(r), perSecond(g.limits.AddressRate, g.limits.AddressConcurrency)
	done, err := g.addresses.Take(who, b, [2]string{limitAddressRate, limitAddressConcurrency}, now)
	return func(valid bool) {
		done()
		if valid && b.Rate > 0 {
			g.addresses.Refund(who, b, time.Now())
		}
	}, err
}

func (g *limiters) key(p access.Principal, now time.Time) (func(), error) {
	l := g.limitsOf(p)
	return g.keys.Take(p.Key, perSecond(max(l.Rate, 0), max(l.Concurrency, 0)), [2]string{limitKeyRate, limitKeyConcurrency}, now)
}

// countAgain counts another request within the current one.
func (g *limiters) countAgain(p access.Principal, now time.Time) error {
	_, err := g.keys.Take(p.Key, perSecond(max(g.limitsOf(p).Rate, 0), 0), [2]string{limitKeyRate, limitKeyConcurrency}, now)
	return err
}

// limitsOf returns the limits of a key: its own, and those of the node for the rest.
func (g *limiters) limitsOf(p access.Principal) access.Limits {
	return p.Limits.Over(access.Limits{Rate: cmp.Or(g.limits.KeyRate, access.NoLimit),
		Concurrency: cmp.Or(g.limits.KeyConcurrency, access.NoLimit), Quota: cmp.Or(g.limits.KeyQuota, access.NoLimit)})
}

// admit checks authentication and limits. If the request is refused, it sends the answer
// and returns false. Otherwise, the caller must call end when the request is done.
func (h *Handler) admit(w http.ResponseWriter, r *http.Request, open bool) (end func(), ok bool) {
	refuse := func(err error) (func(), bool) {
		h.limiters.discardBody(w, r)
		h.fail(w, r, err)
		return nil, false
	}
	if h.isPage(r.URL.Path) {
		end, err := h.admitVisitor(r)
		if err != nil {
			h.limiters.discardBody(w, r)
			h.refusedPage(w, r, err)
		}
		return end, err == nil
	}
	if open {
		end, err := h.limiters.docs(r, time.Now())
		if err != nil {
			return refuse(err)
		}
		return end, true
	}
	key, secret, given := r.BasicAuth()
	who, known := access.Principal{}, false
	if given {
		who, known = h.cfg.Auth.Remembered(key, secret)
	}
	if !known {
		var err error
		if who, err = h.identify(w, r, key, secret, given); err != nil {
			return refuse(err)
		}
	}
	exchangeOf(r).principal, exchangeOf(r).owner = who, who.Owner
	end, err := h.limiters.key(who, time.Now())
	if err != nil {
		return refuse(err)
	}
	markAuthenticated(r) // not earlier: requests beyond the limits of their key must not keep a connection open
	return end, true
}

// identify authenticates a caller whose secret this node has not checked before.
func (h *Handler) identify(w http.ResponseWriter, r *http.Request, key, secret string, given bool) (access.Principal, error) {
	end, err := h.limiters.address(r, time.Now())
	if err != nil {
		return access.Principal{}, err
	}
	removeReadDeadline(w) // the check may take longer than the read timeout
	who, err := h.authenticate(r, key, secret, given)
	end(err == nil)
	if r.Body != http.NoBody { // otherwise net/http waits for a disconnect, and would take the deadline for one
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(readTimeout)) // fails only with the writers of tests, which have no deadlines
	}
	return who, err
}

// problemOfExcess returns a problem that names the limit and when to try again.
func problemOfExcess(e *limit.Excess) *api.Problem {
	p := &api.Problem{Code: api.CodeRateLimited, Limit: e.Limit, RetryAfter: e.RetryAfter}
	switch e.Limit {
	case auth.LimitGuesses:
		p.Detail = "too many requests with a wrong key or secret from this address"
	case limitKeyConcurrency, limitAddressConcurrency, limitDocsConcurrency, limitLogsConcurrency:
		p.Detail = fmt.Sprintf("too many requests are in progress (%s); wait until some have ended", e.Limit)
	default:
		p.Detail = fmt.Sprintf("too many requests (%s)", e.Limit)
	}
	return p
}
