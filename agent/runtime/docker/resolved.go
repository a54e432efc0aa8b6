package docker

import (
	"os"
	"path/filepath"
	"strings"

	"ecs/internal/lazy"
)

// resolvedSettings are the files in which systemd-resolved has its settings: its own, those that were
// made with resolvectl, and those of systemd-networkd.
var resolvedSettings = []string{
	"/etc/systemd/resolved.conf", "/etc/systemd/resolved.conf.d/*.conf", "/run/systemd/resolved.conf.d/*.conf",
	"/run/systemd/resolve/netif/*", "/run/systemd/netif/links/*",
}

// These match settings as those files spell them.
var (
	routingDomain = lazy.Regexp(`(?im)^[ \t]*(domains[ \t]*=.*~[^.\s]|route_domains=.*[^.\s])`) // other than the root
	dnsOverTLS    = lazy.Regexp(`(?im)^[ \t]*dns_?over_?tls[ \t]*=[ \t]*(yes|true|on|1|opportunistic)`)
	serverList    = lazy.Regexp(`(?im)^[ \t]*(?:dns|servers)[ \t]*=(.*)`)
)

// resolvedDoesMore reports whether systemd-resolved sends some names to servers of their own, or encrypts
// its queries. A program that asks the servers itself would then miss names or reveal them. root is
// the directory below which the settings are.
func resolvedDoesMore(root string) bool {
	var settings string
	for _, pattern := range resolvedSettings {
		files, _ := filepath.Glob(filepath.Join(root, pattern)) // the patterns are valid
		for _, file := range files {
			text, _ := os.ReadFile(file) // the file of a link ends with the link
			settings += string(text) + "\n"
		}
	}
	return dnsOverTLS().MatchString(settings) || routingDomain().MatchString(settings) && !hasOneServer(root, settings)
}

// hasOneServer reports whether all queries go to the same server whatever their domain, as in Google's
// images. resolvedConf alone does not show that, because it omits servers that get only certain domains.
func hasOneServer(root, settings string) bool {
	text, _ := os.ReadFile(filepath.Join(root, resolvedConf)) // without the file no server is known
	general, all := parseResolvConf(string(text)), map[string]bool{}
	for _, server := range general {
		all[server.String()] = true
	}
	for _, list := range serverList().FindAllStringSubmatch(settings, -1) {
		for _, server := range strings.Fields(list[1]) {
			all[server] = true // with a port or an interface it counts as another one
		}
	}
	return len(general) > 0 && len(all) == 1
}
