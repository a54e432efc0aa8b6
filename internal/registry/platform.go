package registry

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// platform is the system for which an image was built.
type platform struct {
	OS           string `json:"os"`
	Architecture string `json:"architecture"`
	Variant      string `json:"variant"`
}

// parsePlatform reads a text such as "linux/amd64" or "linux/arm64/v8".
func parsePlatform(text string) (p platform) {
	p.OS, text, _ = strings.Cut(text, "/")
	p.Architecture, p.Variant, _ = strings.Cut(text, "/")
	return p
}

// architecture returns Go's name for the platform's architecture. It returns "" for a name that it does not know.
func (p platform) architecture() string {
	switch name := strings.ToLower(p.Architecture); name {
	case "x86_64", "x86-64":
		return "amd64"
	case "aarch64":
		return "arm64"
	case "i386", "i686":
		return "386"
	case "armhf", "armel", "armv7l":
		return "arm"
	case "amd64", "arm64", "386", "arm", "loong64", "mips", "mipsle", "mips64", "mips64le", "ppc64", "ppc64le",
		"riscv64", "s390x", "wasm":
		return name
	}
	return ""
}

// These are the results of rank, from the best to the worst.
const (
	exactMatch = iota
	// newerVariant needs instructions that not every processor of the architecture has.
	newerVariant
	// olderArchitecture has 32 bits, and runs on a processor with 64 bits.
	olderArchitecture
	unnamedPlatform
	noMatch
)

// rank says how well an image for the platform p suits a node.
func (p platform) rank(node platform) int {
	own, nodes := p.architecture(), node.architecture()
	switch {
	case !strings.EqualFold(cmp.Or(p.OS, node.OS), node.OS):
		return noMatch
	case own == "":
		return unnamedPlatform
	case own == nodes && slices.Contains([]string{"", "v1", "v8", "8"}, p.Variant):
		return exactMatch
	case own == nodes:
		return newerVariant
	case own == "386" && nodes == "amd64", own == "arm" && nodes == "arm64":
		return olderArchitecture
	}
	return noMatch
}

// CheckPlatform returns an error unless an image can run on a node. Both arguments are platforms of the form
// "linux/amd64". Like Docker Engine, it accepts an image whose architecture is missing or unknown.
func CheckPlatform(image, node string) error {
	own, nodes := parsePlatform(image), parsePlatform(node)
	// Docker Engine 20.10 crashes on an operating system that is spelt "Linux".
	if own.rank(nodes) == noMatch || cmp.Or(own.OS, nodes.OS) != nodes.OS {
		return fmt.Errorf("it is for %s and this node is %s", Clean(image), node)
	}
	return nil
}

// choosePlatform returns the digest of the entry in an index that best suits node, which is the node's platform.
func choosePlatform(entries []Descriptor, node string) (digest string, _ error) {
	var others []string
	best := noMatch
	for _, entry := range entries {
		p := *cmp.Or(entry.Platform, new(platform))
		// BuildKit lists its attestations with this architecture. They are not images.
		if p.Architecture == "unknown" || !isDigest(entry.Digest) {
			continue
		}
		if rank := p.rank(parsePlatform(node)); rank < best {
			best = rank
			digest = entry.Digest
		}
		if len(others) < 8 {
			others = append(others, Clean(fmt.Sprintf("%.20s/%.20s", p.OS, p.Architecture)))
		}
	}
	if best == noMatch {
		return "", fmt.Errorf("it has no variant for %s, only for %s", node, cmp.Or(strings.Join(others, ", "), "none"))
	}
	return digest, nil
}
