package docker

import (
	"os"
	"path/filepath"
	"regexp"
)

// resolvedSettings are the files in which systemd-resolved has its settings: its own, those that were
// made with resolvectl, and those of systemd-networkd.
var resolvedSettings = []string{
	"/etc/systemd/resolved.conf", "/etc/systemd/resolved.conf.d/*.conf", "/run/systemd/resolved.conf.d/*.conf",
	"/run/systemd/resolve/netif/*", "/run/systemd/netif/links/*",
}

// specialSetting matches a routing domain other than the root, and DNS over TLS, as those files spell them.
var specialSetting = regexp.MustCompile(`(?im)^[ \t]*(domains[ \t]*=.*~[^.\s]|route_domains=.*[^.\s]|dns_?over_?tls[ \t]*=[ \t]*(yes|true|on|1|opportunistic))`)

// resolvedDoesMore reports whether systemd-resolved sends some names to servers of their own, or encrypts
// its queries. A program that asks the servers itself would then miss names or reveal them. root is
// the directory below which the settings are.
func resolvedDoesMore(root string) bool {
	for _, pattern := range resolvedSettings {
		files, _ := filepath.Glob(filepath.Join(root, pattern)) // the patterns are valid
		for _, file := range files {
			if text, _ := os.ReadFile(file); specialSetting.Match(text) { // the file of a link ends with the link
				return true
			}
		}
	}
	return false
}
