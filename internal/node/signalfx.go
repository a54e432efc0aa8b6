package node

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"ecs/internal/pki"
	"ecs/internal/telemetry/measure"
	"ecs/internal/telemetry/signalfx"
)

// SignalFx contains the settings for sending metrics to SignalFx.
type SignalFx struct{ tokenFile, realm, token string }

// Define declares the settings.
func (s *SignalFx) Define(fs *flag.FlagSet) {
	fs.StringVar(&s.tokenFile, "sf-api-token", "", "`FILE` with an access token of SignalFx (Splunk Observability Cloud), to which metrics are sent each 10 seconds; empty: they are not")
	fs.StringVar(&s.realm, "sf-realm", "us0", "`REALM` of the SignalFx account, or the URL of a gateway to it")
}

// Check reads the token and returns all problems of the settings. Errors never contain the
// setting's value, which may be a token by mistake.
func (s *SignalFx) Check() error {
	if s.tokenFile == "" {
		return nil
	}
	var faults []error
	if _, err := signalfx.URL(s.realm); err != nil {
		faults = append(faults, fmt.Errorf("--sf-realm: %w", err))
	}
	if !filepath.IsAbs(s.tokenFile) {
		return errors.Join(append(faults, errors.New("--sf-api-token must be the absolute path of a file that contains the token, not the token itself"))...)
	}
	text, err := os.ReadFile(s.tokenFile)
	s.token = strings.TrimSpace(string(text))
	switch {
	case err != nil:
		faults = append(faults, fmt.Errorf("--sf-api-token: read the access token: %w", err))
	case s.token == "" || strings.ContainsAny(s.token, " \t\r\n"):
		faults = append(faults, fmt.Errorf("--sf-api-token: %s must contain an access token and nothing else", s.tokenFile))
	}
	return errors.Join(faults...)
}

// Enabled reports whether metrics are sent.
func (s *SignalFx) Enabled() bool { return s.token != "" }

// Run sends the metrics of a node until ctx ends, with the node's name, zone and cluster as
// dimensions. It returns at once if it is not enabled.
func (s *SignalFx) Run(ctx context.Context, m *measure.Metrics, log *slog.Logger, p *Place, id pki.Identity) error {
	if !s.Enabled() {
		return nil
	}
	sender, err := signalfx.New(signalfx.Config{Token: s.token, Realm: s.realm, Gatherer: m.Gatherer(), Metrics: m.Sink, Log: log,
		Dimensions: map[string]string{"host": p.Name, "zone": p.Zone, "cluster": id.Cluster, "role": string(id.Role), "node": id.ID}})
	if err != nil {
		return fmt.Errorf("send metrics to SignalFx: %w", err)
	}
	sender.Run(ctx)
	return nil
}
