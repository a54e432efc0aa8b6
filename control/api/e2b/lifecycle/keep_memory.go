package lifecycle

import (
	"regexp"
	"strconv"
)

// ECS saves files but not memory, so it refuses a request to keep memory. Older SDKs, however, ask for this by default. Each constant is the
// minor version of the first 2.x SDK that sends the JSON member only if its user asks for it.
const (
	explicitAutoPauseMemory = 42 // autoPauseMemory of a new sandbox
	explicitPauseMemory     = 51 // memory of a pause
)

var sdkVersion = regexp.MustCompile(`^e2b-(?:js|python)-sdk/2\.(\d{1,4})\.`)

// sdkBefore reports whether a User-Agent is that of an SDK before 2.minor.
func sdkBefore(userAgent string, minor int) bool {
	found := sdkVersion.FindStringSubmatch(userAgent)
	if found == nil {
		return false
	}
	its, _ := strconv.Atoi(found[1]) // it has only digits
	return its < minor
}
