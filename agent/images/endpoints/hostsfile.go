package endpoints

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"ecs/internal/registry"
)

// hostSettings describes one server in a hosts.toml. The format is containerd's, which Docker Engine reads with the
// containerd image store.
type hostSettings struct {
	// address is the server's URL. It is empty for the registry itself.
	address string
	// Capabilities lists what the server may be used for. An empty list allows everything.
	Capabilities []string `toml:"capabilities"`
	// CA is a path or a list of paths. Client is a path, or a list of paths or of pairs of a certificate and a key.
	CA         any  `toml:"ca"`
	Client     any  `toml:"client"`
	SkipVerify bool `toml:"skip_verify"`
	// Header maps the name of a header to a value or a list of values.
	Header map[string]any `toml:"header"`
	// OverridePath means that the address is the root of the API, so that "/v2" is not appended.
	OverridePath bool `toml:"override_path"`
}

// parseHostsFile returns the servers of a hosts.toml in the order in which they are tried.
func parseHostsFile(text string) (servers []hostSettings, _ error) {
	var file struct {
		hostSettings
		Server string                  `toml:"server"`
		Hosts  map[string]hostSettings `toml:"host"`
	}
	found, err := toml.Decode(text, &file)
	if err != nil {
		return nil, err
	}
	for _, key := range found.Keys() {
		if len(key) < 2 || key[0] != "host" {
			continue
		}
		if host, isNew := file.Hosts[key[1]]; isNew {
			host.address = key[1]
			servers = append(servers, host)
			delete(file.Hosts, key[1])
		}
	}
	file.address = file.Server
	return append(servers, file.hostSettings), nil
}

// fromHostsFile returns the servers that a hosts.toml lists for a registry. It returns nil if there is no such file.
// Like containerd, it ignores a file that it can't read.
func (s Settings) fromHostsFile(name string) []registry.Endpoint {
	if s.Engine.CertsDir == "" {
		return nil
	}
	for _, dir := range []string{strings.Replace(name, ":", "_", 1) + "_", name, "_default"} {
		dir = filepath.Join(s.Engine.CertsDir, dir)
		if _, err := os.Stat(dir); err != nil {
			continue
		}
		// Only the first directory that exists counts.
		all, err := s.readHostsFile(name, dir)
		if err != nil && !errors.Is(err, errNoHostsFile) {
			s.Log.Warn("a hosts.toml is ignored", "dir", dir, "err", err)
		}
		return all
	}
	return nil
}

var errNoHostsFile = errors.New("the directory has no hosts.toml")

func (s Settings) readHostsFile(name, dir string) (all []registry.Endpoint, _ error) {
	text, err := os.ReadFile(filepath.Join(dir, "hosts.toml"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errNoHostsFile
	}
	if err != nil {
		return nil, err
	}
	servers, err := parseHostsFile(string(text))
	if err != nil {
		return nil, err
	}
	for _, server := range servers {
		if !server.can("pull") && !server.can("resolve") {
			continue
		}
		e, err := s.configured(name, dir, server)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", cmp.Or(server.address, name), err)
		}
		all = append(all, e)
	}
	return all, nil
}

func (h hostSettings) can(capability string) bool {
	matches := func(listed string) bool { return strings.EqualFold(listed, capability) }
	return len(h.Capabilities) == 0 || slices.ContainsFunc(h.Capabilities, matches)
}

// configured returns the Endpoint for the server h, which is listed in the hosts.toml in dir. name is the registry to
// which that file belongs.
func (s Settings) configured(name, dir string, h hostSettings) (registry.Endpoint, error) {
	address := cmp.Or(h.address, hostOf(name))
	if !strings.Contains(address, "://") {
		address = "https://" + address
	}
	at, err := url.Parse(address)
	if err != nil {
		return registry.Endpoint{}, err
	}
	own := at.Host == hostOf(name)
	e, err := s.endpoint(name, at.Host)
	if err != nil {
		return e, err
	}
	e.Path = apiRoot(at.Path)
	if h.OverridePath && at.Path != "" {
		e.Path = strings.TrimSuffix(at.Path, "/")
	}
	e.Plain = at.Scheme == "http"
	e.Insecure = h.SkipVerify || own && e.Insecure || s.isInsecure(at.Host)
	e.Configured = true
	e.NoTags = !h.can("resolve")
	if !own {
		e.InsecureByAddress = nil
		e.Anonymous = true
		e.Namespace = name
	}
	e.Header = make(http.Header)
	for header, values := range h.Header {
		e.Header[http.CanonicalHeaderKey(header)] = stringsOf(values)
	}

	trust := newTrust()
	trust.config = e.TLS
	if err := h.addCertificates(trust, dir); err != nil {
		return e, err
	}
	e.Version = trust.version(e.Version, address, e.Insecure, e.Header)
	return e, nil
}

// addCertificates reads the files that the settings name. Relative paths begin in dir.
func (h hostSettings) addCertificates(to trust, dir string) error {
	absolute := func(path string) string {
		if filepath.IsAbs(path) {
			return path
		}
		return filepath.Join(dir, path)
	}
	for _, path := range stringsOf(h.CA) {
		if err := to.addAuthority(absolute(path)); err != nil {
			return err
		}
	}
	for _, client := range listOf(h.Client) {
		// A single file holds both the certificate and the key.
		paths := slices.DeleteFunc(stringsOf(client), func(path string) bool { return path == "" })
		if len(paths) == 0 {
			continue
		}
		if err := to.addClient(absolute(paths[0]), absolute(paths[len(paths)-1])); err != nil {
			return err
		}
	}
	return nil
}

// listOf returns the elements of a TOML value that may be a list or a single element.
func listOf(value any) []any {
	if list, ok := value.([]any); ok || value == nil {
		return list
	}
	return []any{value}
}

// stringsOf returns the strings among listOf(value).
func stringsOf(value any) (all []string) {
	for _, element := range listOf(value) {
		if text, ok := element.(string); ok {
			all = append(all, text)
		}
	}
	return all
}
