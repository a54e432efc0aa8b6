package lifecycle

import (
	"regexp"
	"strconv"
)

// ECS saves files, and not memory, so it refuses a request to keep memory. But older SDKs ask for it even if their user has
// not. These are the first minor versions of the SDK 2 that send each member only on request.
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
