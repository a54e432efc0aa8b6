package images

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"ecs/internal/wait"
)

// smallNode has room for 100 bytes.
type smallNode struct{ roomyNode }

func (smallNode) Room() Room { return Room{Spare: Space{100, 100}} }

func TestASlowDownloadDoesNotKeepItsRoomFromOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Config{Store: newStore(), Node: smallNode{}, Log: slog.New(slog.DiscardHandler)}).downloads
		go s.run(t.Context(), Request{}, fixed(90), func(ctx context.Context, _ func(int64)) error { return wait.Sleep(ctx, time.Hour) }) // the bubble waits for it
		synctest.Wait()
		for _, tt := range []struct {
			returned bool
			bytes    int64
			want     error
			within   time.Duration
		}{{false, 10, nil, 0}, {true, 200, errNoRoom, 0}, {false, 50, errImpatient, firstPatience}, {true, 50, nil, reservedFor}} {
			began := time.Now()
			err := s.run(t.Context(), Request{returned: tt.returned}, fixed(tt.bytes), func(context.Context, func(int64)) error { return nil })
			if took := time.Since(began); !errors.Is(err, tt.want) || took > tt.within+roomPause {
				t.Errorf("%+v: got %v after %s", tt, err, took)
			}
		}
	})
}
