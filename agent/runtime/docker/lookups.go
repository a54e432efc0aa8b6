package docker

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"

	"ecs/agent/runtime"
	"ecs/internal/wait"
)

const (
	// lookupMaxAge is how long a cached image lookup stays valid. Entries have to expire, because the engine does not
	// report every change: Docker 20.10 sends no event when BuildKit gives an existing tag to a different image.
	lookupMaxAge = 1500 * time.Millisecond
	// refresh is how often the cached lookups are repeated in the background.
	refresh = time.Second
	// keepWanted is how long an image name stays in the cache after a task last asked for that image.
	keepWanted = time.Minute
	// maxLookups limits the number of cached lookups.
	maxLookups = 256
	// eventsRetry is the pause before reconnecting to the engine's events.
	eventsRetry = time.Second
)

// lookups is a cache that maps image names to the engine's images. Any event from the engine about an image clears the
// cache. The cache stores nothing while the agent is not receiving those events, so a new cache stays empty until
// watchEvents has connected.
type lookups struct {
	mu        sync.Mutex
	listening bool
	version   uint64 // incremented whenever the cache is cleared
	known     map[string]*lookup
}

type lookup struct {
	image  runtime.NodeImage
	until  time.Time
	wanted time.Time // wanted is when a task last asked for this image name.
}

// get returns the cached image for an image name. The result known is false if the entry is missing or has expired. In
// that case, ask the engine, and cache its answer by calling l.put with the version that is returned here.
func (l *lookups) get(ref string) (image runtime.NodeImage, known bool, version uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	found := l.known[ref]
	if found == nil {
		return runtime.NodeImage{}, false, l.version
	}
	found.wanted = now
	return found.image, now.Before(found.until), l.version
}

// put caches the engine's answer for the name ref. version is the cache's version from before the engine was asked. If
// the cache has been cleared since then, the answer may be outdated, and put discards it.
func (l *lookups) put(ref string, image runtime.NodeImage, version uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.listening || l.version != version {
		return
	}
	now := time.Now()
	found := l.known[ref]
	if found == nil {
		if l.known == nil || len(l.known) >= maxLookups {
			l.known = map[string]*lookup{}
		}
		found = &lookup{wanted: now}
		l.known[ref] = found
	}
	found.image, found.until = image, now.Add(lookupMaxAge)
}

// wanted returns the cached image names that should be refreshed. Those are the names that a task has asked for in the
// last minute (keepWanted). It deletes all other names from the cache.
//
// The caller passes the returned version to the method put, which discards a refreshed image if the cache was cleared
// in the meantime.
func (l *lookups) wanted() (refs []string, version uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for ref, found := range l.known {
		if time.Since(found.wanted) > keepWanted {
			delete(l.known, ref)
		} else {
			refs = append(refs, ref)
		}
	}
	return refs, l.version
}

// forget clears the cache.
func (l *lookups) forget() { l.reset(nil) }

// reset clears the cache. It also sets l.listening to *listening, unless the pointer is nil. That field says whether
// the agent is receiving the engine's events about images. The cache stores nothing while the field is false, because
// the agent would not notice when an image changes.
func (l *lookups) reset(listening *bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if listening != nil {
		l.listening = *listening
	}
	l.version++
	clear(l.known)
}

// watchEvents starts to receive the engine's events about images.
func (s *Images) watchEvents() {
	if s.life.Err() != nil {
		return
	}
	s.life.Go(func() {
		for s.life.Err() == nil {
			err := s.followImageEvents(s.life)
			s.engine.log.Debug("not receiving the engine's image events, retrying", "err", err)
			_ = wait.Sleep(s.life, eventsRetry)
		}
	})
}

// followImageEvents keeps the cache of image lookups current, until the connection to the engine's events ends. It
// clears the cache on each event about an image, and refreshes the cached names periodically.
func (s *Images) followImageEvents(ctx context.Context) error {
	// The Docker client negotiates the API version on its first call. Its Events method reads that version without a
	// lock, so another call must finish the negotiation first.
	err := s.engine.call(ctx, "version", shortCall, func(ctx context.Context) error {
		_, err := s.engine.client.ServerVersion(ctx)
		return err
	})
	if err != nil {
		return err
	}
	// The engine may respond to this request before it has subscribed to events. The option Since makes it also send
	// the events from that gap, so that none is lost.
	now := time.Now()
	heard, broken := s.engine.client.Events(ctx, events.ListOptions{
		Since:   fmt.Sprintf("%d.%09d", now.Unix(), now.Nanosecond()),
		Filters: filters.NewArgs(filters.Arg("type", string(events.ImageEventType))),
	})
	select {
	case err := <-broken:
		return err
	default:
	}
	s.lookups.reset(new(true))
	defer s.lookups.reset(new(false))
	again := time.NewTicker(refresh)
	defer again.Stop()
	for {
		select {
		case <-heard:
			s.lookups.forget()
		case <-again.C:
			refs, version := s.lookups.wanted()
			for _, ref := range refs {
				if found, err := s.LookUp(ctx, ref); err == nil {
					s.lookups.put(ref, found, version)
				} else {
					s.lookups.forget()
				}
			}
		case err := <-broken:
			return err
		}
	}
}
