package identity

import (
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"strings"

	"ecs/internal/task"
)

// Settings are the settings of the cluster about identity tokens. Define says what each one means.
type Settings struct {
	Issuer         string
	GoogleProvider string
	GoogleTokenURL string
	AWSRolePrefix  string
}

// Define declares the settings as flags, and gives them their defaults.
func (s *Settings) Define(fs *flag.FlagSet) {
	fs.StringVar(&s.Issuer, "identity-issuer", "", "`URL` that is the issuer of the tasks' identity tokens, and below "+
		"which verifiers find /.well-known/jwks.json; empty: a name for verifiers that have a copy of the keys")
	fs.StringVar(&s.GoogleProvider, "identity-google-provider", "", "`NAME` of the workload identity provider for "+
		"tasks with the identity google, as ecsctl identity setup google prints it")
	fs.StringVar(&s.GoogleTokenURL, "identity-google-token-url", "https://sts.googleapis.com/v1/token",
		"`URL` at which tasks with the identity google exchange their token, such as a regional or private endpoint")
	fs.StringVar(&s.AWSRolePrefix, "identity-aws-role-prefix", "", "`ARN` that, followed by the name of a team, "+
		"is the role of its tasks with the identity aws, such as arn:aws:iam::123456789012:role/ecs-")
}

// maxURL keeps tokens and tasks small. It is the longest issuer that AWS accepts.
const maxURL = 255

var rolePrefix = regexp.MustCompile(`^arn:[a-z-]{1,20}:iam::[0-9]{0,12}:role/[\w+=,.@/-]{0,200}$`)

// Check gives the settings their usual spelling after their flags were set, and returns all their faults.
func (s *Settings) Check() error {
	var faults []error
	s.Issuer = strings.TrimRight(s.Issuer, "/")
	if err := checkURL(s.Issuer); s.Issuer != "" && err != nil {
		faults = append(faults, fmt.Errorf("--identity-issuer: %w, such as https://ecs.example.com", err))
	}
	if strings.Contains(s.Issuer, "/.well-known") {
		faults = append(faults, errors.New("--identity-issuer: leave out /.well-known/..., which verifiers add"))
	}
	if err := checkURL(s.GoogleTokenURL); err != nil {
		faults = append(faults, fmt.Errorf("--identity-google-token-url: %w", err))
	}
	if s.GoogleProvider != "" {
		var err error
		if s.GoogleProvider, _, err = task.ParseGoogleProvider(s.GoogleProvider); err != nil {
			faults = append(faults, fmt.Errorf("--identity-google-provider: %w", err))
		}
	}
	if s.AWSRolePrefix != "" && !rolePrefix.MatchString(s.AWSRolePrefix) {
		faults = append(faults, errors.New("--identity-aws-role-prefix: want the beginning of a role's ARN, "+
			"such as arn:aws:iam::123456789012:role/ecs-"))
	}
	return errors.Join(faults...)
}

// checkURL accepts plain HTTP only for a host that cannot be on the internet.
func checkURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || u.User != nil || len(text) > maxURL || strings.ContainsAny(text, "?# ") {
		return fmt.Errorf("want a URL of at most %d characters, without a user, query or fragment", maxURL)
	}
	address, _ := netip.ParseAddr(u.Hostname()) // a name gives the zero value
	isLocal := address.IsLoopback() || address.IsPrivate() || u.Hostname() == "localhost"
	if !strings.HasPrefix(text, "https://") && !(isLocal && strings.HasPrefix(text, "http://")) {
		return errors.New("want a URL that begins with https://")
	}
	return nil
}

// AWSRole returns the role that an owner's tasks assume, or "" without AWSRolePrefix.
func (s Settings) AWSRole(owner string) string {
	if s.AWSRolePrefix == "" {
		return ""
	}
	_, name := ownerName(owner)
	return s.AWSRolePrefix + name
}
