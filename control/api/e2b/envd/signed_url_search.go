package envd

import (
	"cmp"
	"iter"
	"net/http"
	"slices"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"ecs/control/api/e2b"
	"ecs/control/api/route"
	"ecs/control/auth"
	"ecs/control/limit"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/proto/api"
)

const (
	// recentSigners is how many recently used tokens are tried before a full search.
	recentSigners = 256
	// maxComputed is how many tokens are kept from one search to the next. Each takes about 300 bytes.
	maxComputed = 50_000
	// A search tries one candidate for each sandbox, and at most maxTeamPairs more for each team, so that no team can
	// make searches slow for the others.
	maxTeamPairs = 20_000
	// The pause after a search is searchRest times the search's duration, so that searches use at most a quarter of a core.
	searchRest = 3
	// At most maxSearches requests from one IP address may queue for a search, each for up to searchWait.
	maxSearches, searchWait = 64, 10 * time.Second
)

// signer is the key and the sandbox for which an access token was issued.
type signer struct {
	key, sandbox string
	until        int64 // see e2b.Terms
}

// signers finds out who has signed a URL. A signed URL on the API's host names neither the key nor the sandbox, so the only way is to try
// all access tokens. Anybody can trigger such a search, so searches run one at a time, and failures are rate-limited by IP address. Recently
// used sandboxes need no search. The methods may be called concurrently.
type signers struct {
	api       *Resource
	recent    *lru.Cache[string, signer] // by token, which may have become invalid
	addresses *limit.Limiter
	turn      chan time.Time           // a lock: empty during a search, otherwise holds the earliest start of the next
	computed  map[signer]stampedTokens // guarded by the lock in the field turn
}

// stampedTokens caches the access tokens of a signer. They are outdated once the stamps of its key's secrets
// (see auth.Authenticator) or the sandbox's e2b.Generation have changed.
type stampedTokens struct {
	tokens             []string // two during the overlap of a rotation
	stamps, generation string
}

func newSigners(h *Resource) *signers {
	s := &signers{api: h, addresses: limit.New(limit.MaxCallers), turn: make(chan time.Time, 1), computed: map[signer]stampedTokens{}}
	s.recent, _ = lru.New[string, signer](recentSigners) // fails only for a size below 1
	s.turn <- time.Time{}
	return s
}

// accept extends a protocol to accept signed URLs, and to remember the access tokens of unsigned requests as likely signers.
func (s *signers) accept(p route.Protocol) route.Protocol {
	p.Routes = append(p.Routes, route.Route{Method: "OPTIONS", Path: "/files", Role: route.Anybody, Handle: preflight, Query: route.AnyQuery, Audit: route.AuditNever})
	byToken, refuse := p.Identify, p.Refuse
	p.Refuse = func(w http.ResponseWriter, r *route.Request, err error) {
		shareIfSigned(w, r)
		refuse(w, r, err)
	}
	p.Identify = func(r *route.Request) (access.Principal, error) {
		if r.Route.Role == route.Anybody {
			return access.Principal{}, nil
		}
		if isSigned(r) {
			return s.identify(r)
		}
		who, err := byToken(r)
		if err == nil && (e2b.IsRPC(r.Request) || r.Route.Path == "/files") {
			token := r.Header.Get(e2b.HeaderToken)
			s.recent.Add(token, signer{who.Key, r.Header.Get(e2b.HeaderSandbox), e2b.TermsOf(token).Until})
		}
		return who, err
	}
	return p
}

// identify checks the signature of a request, and sets the header that names its sandbox.
func (s *signers) identify(r *route.Request) (who access.Principal, err error) {
	r.Action = r.Route.Name
	if err := s.api.Gate.RefuseWhileBehind(); err != nil { // a search would count valid URLs as guesses
		return who, err
	}
	signed, err := parseSignature(r.Method, r.URL.Query(), s.api.Now())
	if err != nil {
		return who, s.api.Gate.Refuse(r, err.Error())
	}
	end, err := s.api.Gate.Callers.Address(r.Address(), time.Now())
	if err != nil {
		return who, err
	}
	defer func() { end(err == nil) }()
	if who, ok := s.try(r, signed, s.likely(r, signed)); ok {
		return who, nil
	}
	return s.search(r, signed)
}

// try returns the principal of the candidate whose valid token has made the signature.
func (s *signers) try(r *route.Request, signed *signature, candidates iter.Seq[signer]) (access.Principal, bool) {
	named := r.Header.Get(e2b.HeaderSandbox)
	for c := range candidates {
		terms := s.terms(c)
		if terms.HasExpired(s.api.Now()) {
			continue
		}
		for token, who := range s.api.Tokens.Expected(c.key, terms.AccessTo(c.sandbox)) {
			if signed.madeWith(token) && (named == "" || named == c.sandbox) {
				s.recent.Add(token, c)
				r.Header.Set(e2b.HeaderSandbox, c.sandbox)
				return terms.Holder(who), true
			}
		}
	}
	return access.Principal{}, false
}

// terms returns the terms of the token with which a candidate can sign URLs.
func (s *signers) terms(c signer) e2b.Terms {
	return e2b.Terms{Generation: e2b.Generation(s.api.State.Snapshot().Task(task.ID(c.sandbox))), Until: c.until}
}

// signersOf yields the candidates for the key that has created a sandbox.
func signersOf(sn *state.Snapshot, t *task.Task, now time.Time) iter.Seq[signer] {
	return func(yield func(signer) bool) {
		for until := range e2b.PossibleExpiries(sn, t.Submitter(), now) {
			if !yield(signer{t.Submitter(), string(t.ID), until}) {
				return
			}
		}
	}
}

// likely yields the candidates that cost little to find.
func (s *signers) likely(r *route.Request, signed *signature) iter.Seq[signer] {
	return func(yield func(signer) bool) {
		sn := s.api.State.Snapshot()
		if t := sn.UnfinishedTask(task.ID(r.Header.Get(e2b.HeaderSandbox))); t != nil {
			for c := range signersOf(sn, t, s.api.Now()) {
				if !yield(c) {
					return
				}
			}
		}
		for _, token := range slices.Backward(s.recent.Keys()) {
			if signed.madeWith(token) {
				if c, ok := s.recent.Peek(token); ok {
					yield(c)
				}
				return
			}
		}
	}
}

// search waits for its turn, and tries all candidates.
func (s *signers) search(r *route.Request, signed *signature) (nobody access.Principal, err error) {
	mayGuess := func() error { return s.addresses.Check(r.Address(), auth.Guesses(), auth.LimitGuesses, time.Now()) }
	if err := mayGuess(); err != nil {
		return nobody, err
	}
	end, err := s.addresses.Take(r.Address(), limit.Bound{AtOnce: maxSearches}, [2]string{"", "signature_concurrency"}, time.Now())
	if err != nil {
		return nobody, err
	}
	defer end()
	behind := s.api.State.Sync(r.Context()) // the sandbox may be new; without a leader, known sandboxes are still searched
	var next time.Time
	select {
	case next = <-s.turn:
		defer func() { s.turn <- next }()
	case <-time.After(searchWait):
		return nobody, &e2b.Error{Status: http.StatusServiceUnavailable, Message: "too many signed addresses wait to be checked; try again", RetryAfter: time.Second}
	case <-r.Context().Done():
		return nobody, r.Context().Err()
	}
	if who, ok := s.try(r, signed, s.likely(r, signed)); ok { // an earlier search may have found the same sandbox
		return who, nil
	}
	if err := cmp.Or(wait.Sleep(r.Context(), time.Until(next)), mayGuess()); err != nil {
		return nobody, err
	}
	began := time.Now()
	all := allSigners(s.api.State.Snapshot(), task.ID(r.Header.Get(e2b.HeaderSandbox)), s.api.Now())
	who, ok := s.try(r, signed, s.matching(signed, all))
	if next = time.Now().Add(searchRest * time.Since(began)); ok {
		return who, nil
	}
	s.addresses.Spend(r.Address(), auth.Guesses(), time.Now())
	return nobody, cmp.Or[error](behind, route.Refusal(api.CodeUnauthorized, "the signature is wrong, or its sandbox has ended, or its login has expired, or its key or its links were revoked; connect again, and make a new address"))
}

// matching yields the candidates whose token has made the signature. It keeps the tokens, because computing one takes
// several times as long as trying it.
func (s *signers) matching(signed *signature, candidates iter.Seq[signer]) iter.Seq[signer] {
	return func(yield func(signer) bool) {
		stamps := map[string]string{} // by key; an invalid key has none
		for c := range candidates {
			if _, known := stamps[c.key]; !known {
				stamps[c.key] = ""
				for stamp := range auth.Holders(s.api.Gate.Keys, c.key) {
					stamps[c.key] += stamp
				}
			}
			its, known := s.computed[c]
			if terms := s.terms(c); !known || its.stamps != stamps[c.key] || its.generation != terms.Generation {
				if !known {
					s.makeRoom()
				}
				its = stampedTokens{stamps: stamps[c.key], generation: terms.Generation}
				for token := range s.api.Tokens.Expected(c.key, terms.AccessTo(c.sandbox)) {
					its.tokens = append(its.tokens, token)
				}
				s.computed[c] = its
			}
			if slices.ContainsFunc(its.tokens, signed.madeWith) && !yield(c) {
				return
			}
		}
	}
}

// makeRoom forgets the tokens of a random signer if the cache is full. Forgetting all or the oldest would leave nothing
// for the next search if there are more candidates than places.
func (s *signers) makeRoom() {
	for c := range s.computed {
		if len(s.computed) < maxComputed {
			return
		}
		delete(s.computed, c)
	}
}

// allSigners yields each sandbox with the key that has created it, and then the teamSigners of each team. If a task ID
// is given, it considers no other sandbox.
func allSigners(sn *state.Snapshot, only task.ID, now time.Time) iter.Seq[signer] {
	return func(yield func(signer) bool) {
		keys, sandboxes := map[string][]string{}, map[string][]*task.Task{} // by team
		for k := range sn.Keys() {
			if k.Team != "" && k.Counts() {
				keys[k.Owner()] = append(keys[k.Owner()], k.ID)
			}
		}
		for t := range sn.Unfinished() {
			if t.Spec.Idle && (only == "" || only == t.ID) {
				if !yield(signer{key: t.Submitter(), sandbox: string(t.ID)}) {
					return
				}
				sandboxes[t.Owner] = append(sandboxes[t.Owner], t)
			}
		}
		expiries := func(key string) iter.Seq[int64] { return e2b.PossibleExpiries(sn, key, now) }
		for team, members := range keys {
			for c := range teamSigners(members, sandboxes[team], expiries) {
				if !yield(c) {
					return
				}
			}
		}
	}
}

// teamSigners yields at most maxTeamPairs candidates. It begins with the expiring tokens of the sandboxes that logins
// have created, the newest sandbox first. The pairs of the team's keys and sandboxes follow if all of them fit.
// It reorders sandboxes.
func teamSigners(keys []string, sandboxes []*task.Task, expiries func(key string) iter.Seq[int64]) iter.Seq[signer] {
	return func(yield func(signer) bool) {
		slices.SortFunc(sandboxes, func(a, b *task.Task) int { return cmp.Compare(b.Seq, a.Seq) })
		left := maxTeamPairs
		for _, t := range sandboxes {
			for until := range expiries(t.Submitter()) {
				if until == 0 { // allSigners has yielded it
					continue
				}
				if left == 0 || !yield(signer{t.Submitter(), string(t.ID), until}) {
					return
				}
				left--
			}
		}
		if len(keys)*len(sandboxes) > left {
			return
		}
		for _, t := range sandboxes {
			for _, key := range keys {
				if key != t.Submitter() && !yield(signer{key: key, sandbox: string(t.ID)}) {
					return
				}
			}
		}
	}
}
