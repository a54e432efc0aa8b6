package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"google.golang.org/grpc"

	"ecs/internal/atomicfile"
	"ecs/internal/pki"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

const (
	// renewWithin is the timeout of one renewal request.
	renewWithin = 10 * time.Second
	// renewAgain is the longest wait after a failure. When renewal begins,
	// a third of the certificate's lifetime is left, which is several days by
	// default.
	renewAgain = 10 * time.Minute
	// renewSoon is the wait after the first failure; it doubles each time. A node that
	// has just started may not know any control nodes yet.
	renewSoon = 2 * time.Second
)

// Renewal renews a node's certificate.
type Renewal struct {
	Node *pki.Node
	Name string // of the node, for people
	File string // for the new certificate; replaced atomically
	// Controls returns the gRPC addresses of control nodes. Not all of them have the
	// authority's key.
	Controls func() []string
	Dial     func(addr string) (*grpc.ClientConn, error)
	Log      *slog.Logger
	Again    time.Duration       // longest wait after a failure; 0: renewAgain
	Renewed  func(end time.Time) // called with the expiry of each new certificate; may be nil
}

// Run renews the certificate each time two thirds of its lifetime are over, until ctx
// ends.
func (r *Renewal) Run(ctx context.Context) error {
	backoff := wait.Backoff{First: renewSoon, Longest: cmp.Or(r.Again, renewAgain), Jitter: true}
	pause := time.Until(r.Node.RenewAt())
	told := ""
	for {
		if err := wait.Sleep(ctx, pause); err != nil {
			return err
		}
		err := r.renew(ctx)
		if err == nil {
			r.Log.Info("certificate renewed", "expires", r.Node.Expires())
			if r.Renewed != nil {
				r.Renewed(r.Node.Expires())
			}
			backoff.Reset()
			pause, told = time.Until(r.Node.RenewAt()), ""
			continue
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		ending := pki.Ending(r.Node.Identity(), r.Name, r.Node.Expires(), time.Now())
		if text := ending + err.Error(); text != told {
			told = text
			r.Log.Warn("can't renew the certificate yet", "expires", r.Node.Expires(), "err", err)
			warnOfEnding(r.Log, r.Node, r.Name)
		}
		pause = backoff.Next()
	}
}

// renew tries one control node after the other.
func (r *Renewal) renew(ctx context.Context) error {
	request, err := r.Node.Request()
	if err != nil {
		return err
	}
	faults := []error{errors.New("no control node signed the certificate")}
	for _, addr := range r.Controls() {
		cert, err := r.ask(ctx, addr, request)
		if err == nil {
			err = r.Node.Replace(cert)
		}
		if err != nil {
			faults = append(faults, fmt.Errorf("ask %s: %w", addr, err))
			continue
		}
		if err := atomicfile.WriteSync(r.File, cert, 0o600); err != nil {
			r.Log.Error("the new certificate is in use, but can't be stored: a restart will use the old one", "path", r.File, "err", err)
		}
		return nil
	}
	return errors.Join(faults...)
}

func (r *Renewal) ask(ctx context.Context, addr string, request []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, renewWithin)
	defer cancel()
	conn, err := r.Dial(addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	answer, err := rpc.NewCertificatesClient(conn).Renew(ctx, &ecsv1.RenewRequest{Request: request})
	if err != nil {
		return nil, err
	}
	if refusal := wire.ToError(answer.GetRefusal()); refusal != nil {
		return nil, refusal
	}
	return answer.GetCertificate(), nil
}
