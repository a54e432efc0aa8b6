package container

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/yamux"

	"ecs/internal/wait"
)

const (
	// repayInterval is the pause between attempts to take lent memory back.
	repayInterval = 10 * time.Second
	// loanPause keeps a container that asks again and again from keeping the agent busy.
	loanPause = 5 * time.Millisecond
)

// serveLoans answers the helper's requests for loans, which package initwire describes, until the stream ends.
func serveLoans(ctx context.Context, stream net.Conn, limits *allowance, log *slog.Logger) {
	defer func() { _ = limits.lend(0) }() // fails if the container has ended
	var pids [1]byte
	for warned := false; ; {
		_, err := stream.Read(pids[:])
		switch {
		case errors.Is(err, yamux.ErrTimeout):
			if limits.takeMemoryBack() {
				_ = stream.SetReadDeadline(time.Time{}) // always nil
				continue
			}
		case err != nil:
			return
		default:
			if err := limits.lend(int64(pids[0])); err != nil && !warned {
				warned = true
				log.Warn("could not change the limits of a container that has reached them", "container", limits.procs.String(), "err", err)
			}
			if _, err := stream.Write(pids[:]); err != nil || wait.Sleep(ctx, loanPause) != nil {
				return
			}
		}
		_ = stream.SetReadDeadline(time.Now().Add(repayInterval))
	}
}
