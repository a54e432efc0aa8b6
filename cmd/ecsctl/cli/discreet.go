package cli

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/spf13/pflag"
)

// Messages end up in the logs of CI systems, so none shows the value of a variable or a
// credential, also if it was typed in the wrong place.

// joinToken matches a join token, which a command may have got in the place of an id or address.
var joinToken = regexp.MustCompile(`ecsjoin1[\w.-]{8,}`)

// message returns the text of a command's error.
func message(err error) string {
	text := err.Error()
	var unknown *pflag.NotExistError
	var syntax *pflag.InvalidSyntaxError
	var invalid *pflag.InvalidValueError
	switch {
	case errors.As(err, &unknown) && unknown.GetSpecifiedShortnames() != "":
		// The rest of the argument follows the letter, as in -xeTOKEN=value or -api-secret=value.
		text = strings.Replace(text, unknown.Error(), fmt.Sprintf("unknown shorthand flag: -%.1s; a long flag begins with two dashes", unknown.GetSpecifiedName()), 1)
	case unknown != nil:
		text = strings.Replace(text, unknown.Error(), "unknown flag: --"+WithoutValue(unknown.GetSpecifiedName()), 1)
	case errors.As(err, &syntax):
		text = strings.Replace(text, syntax.Error(), "bad flag syntax: "+WithoutValue(syntax.GetSpecifiedFlag()), 1)
	case errors.As(err, &invalid) && strings.Contains(invalid.GetValue(), "="):
		// A flag whose value was left out takes the next argument, such as --env=TOKEN=value.
		text = strings.Replace(text, invalid.Error(), fmt.Sprintf("invalid argument %q for the flag --%s", WithoutValue(invalid.GetValue()), invalid.GetFlag().Name), 1)
	}
	return joinToken.ReplaceAllString(text, "ecsjoin1...")
}

// WithoutValue cuts an argument after its first = or space.
func WithoutValue(arg string) string {
	if at := strings.IndexAny(arg, "= \t\n"); at >= 0 {
		return arg[:at+1] + "..."
	}
	return arg
}

// withoutLogin removes the user and password from a URL, also from one that is not valid.
func withoutLogin(endpoint string) string {
	if u, err := url.Parse(endpoint); err == nil && u.User == nil {
		return endpoint
	}
	scheme, rest, _ := strings.Cut(endpoint, "://")
	return scheme + "://" + rest[strings.LastIndexByte(rest, '@')+1:]
}
