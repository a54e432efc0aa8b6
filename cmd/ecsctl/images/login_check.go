package images

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"time"

	"golang.org/x/net/http/httpproxy"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/registry"
	"ecs/internal/task"
	"ecs/proto/api"
)

const loginTimeout = 10 * time.Second

// checkLogin tries a login and returns an error if the registry refuses it. Any other failure is only a warning,
// because the nodes may reach or trust a registry that this machine does not.
func checkLogin(ctx context.Context, name string, auth api.RegistryAuth) (warning string, err error) {
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	client := registry.NewClient(registry.Config{Log: slog.New(slog.DiscardHandler)})
	defer client.Close()
	failure, failed := errors.AsType[*registry.Error](client.Open(loginTarget(name, auth)).LogIn(ctx))
	switch {
	case !failed:
		return "", nil
	case failure.Outcome == task.ImageDenied:
		return "", fmt.Errorf("%s refuses these credentials, so they were not stored: check the user name and "+
			"the password, or add --no-check if the registry accepts them only from the nodes", name)
	}
	return fmt.Sprintf("the credentials could not be checked at %s from this machine (%s); "+
		"--no-check leaves this step out", name, cli.Cell(failure.Err.Error())), nil
}

// loginTarget describes a login at the registry with the given name. Only a registry on this machine may lack TLS.
func loginTarget(name string, auth api.RegistryAuth) registry.Target {
	server := registry.Endpoint{
		Host:     name,
		Insecure: isLoopback((&url.URL{Host: name}).Hostname()),
		// The user has chosen this registry, so its token service may have any address, as with `docker login`.
		Configured: true,
		Proxy:      httpproxy.FromEnvironment().ProxyFunc(),
	}
	if name == registry.DockerHub {
		server.Host = registry.DockerHubHost
	}
	login := registry.Credentials{Username: auth.Username, Password: auth.Password}
	if auth.Username == api.RegistryTokenUser {
		login = registry.Credentials{IdentityToken: auth.Password}
	}
	return registry.Target{Registry: name, Endpoints: []registry.Endpoint{server}, Credentials: login}
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }
