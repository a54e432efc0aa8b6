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
	// lookupMaxAge is how long the result of an image lookup is used at most, as Engine
	// 20.10 sends no event when BuildKit gives a name to another image. A background task
	// repeats the lookup every refresh, until no task has needed it for keepWanted.
	lookupMaxAge = 1500 * time.Millisecond
	refresh      = time.Second
	keepWanted   = time.Minute
	// maxLookups limits the number of cached lookups.
	maxLookups = 256
	// eventsRetry is the pause before reconnecting to the engine's events.
	eventsRetry = time.Second
)

// lookups caches which image a name means on the engine. It is only used while the
// engine's events are received, and any event about an image clears it. The zero value
// caches nothing until watchEvents has connected.
type lookups struct {
	mu        sync.Mutex
	listening bool
	version   uint64 // incremented whenever the cache is cleared
	known     map[string]*lookup
}

type lookup struct {
	image  runtime.NodeImage
	until  time.Time
	wanted time.Time // when a task last needed it
}

// get also returns the version that put needs.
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

// put stores the engine's answer, unless the cache was cleared since get or wanted
// returned version.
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

// wanted returns the names to look up again, and drops those that no task needs any more.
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

// reset clears the cache and records whether events are received from now on, unless
// listening is nil.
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

// followImageEvents handles events until the connection ends.
func (s *Images) followImageEvents(ctx context.Context) error {
	// Events reads the client's API version without a lock, so a call that negotiates it
	// has to come first.
	err := s.engine.call(ctx, "version", shortCall, func(ctx context.Context) error {
		_, err := s.engine.client.ServerVersion(ctx)
		return err
	})
	if err != nil {
		return err
	}
	// The engine may answer before it watches for events. With Since it also sends the
	// events from now until then.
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
