package docker

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/docker/docker/api/types/system"

	"ecs/agent/runtime"
)

const (
	// certsDir is fixed in the engine, which does not report it.
	certsDir = "/etc/docker/certs.d"
	// settingsMaxAge is short, because an operator who has reloaded the engine's settings
	// tries the image again at once.
	settingsMaxAge = 2 * time.Second
)

// PullSettings implements runtime.ImageStore.
func (r *Runtime) PullSettings(ctx context.Context) (runtime.PullSettings, error) {
	engine, err := r.infoWithin(ctx, settingsMaxAge)
	if err != nil {
		return runtime.PullSettings{}, fmt.Errorf("read the engine's settings for registries: %w", err)
	}
	return pullSettingsOf(engine.Info), nil
}

func pullSettingsOf(engine system.Info) runtime.PullSettings {
	// The release that followed 20.10 is 23.0, which added zstd.
	s := runtime.PullSettings{Version: engine.ServerVersion, NoZstd: strings.HasPrefix(engine.ServerVersion, "20."), CertsDir: certsDir}
	config := engine.RegistryConfig
	if config == nil {
		return s
	}
	s.Mirrors = config.Mirrors
	for name, index := range config.IndexConfigs {
		if !index.Secure {
			s.Insecure = append(s.Insecure, name)
		}
	}
	for _, cidr := range config.InsecureRegistryCIDRs {
		if network, err := netip.ParsePrefix(cidr.String()); err == nil {
			s.InsecureNetworks = append(s.InsecureNetworks, network)
		}
	}
	return s
}
