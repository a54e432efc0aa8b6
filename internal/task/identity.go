package task

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// AttributeIdentity is the registration attribute that is "true" for a node that can give tasks identity tokens.
const AttributeIdentity = "identity"

// Limits on the identity tokens of one task.
const (
	MaxIdentities = 10
	MaxAudience   = 256 // bytes, which is the most that Google accepts
)

// The names of the identities that also configure the libraries of a cloud.
const (
	IdentityGoogle = "google"
	IdentityAWS    = "aws"
)

// GoogleConfigFile is the name of the file beside the tokens that tells Google's libraries how to use IdentityGoogle.
const GoogleConfigFile = "google.json"

// Identity asks for an OpenID Connect token whose subject is the task's owner.
type Identity struct {
	Name     string // of the token's file
	Audience string // empty only before admission, for IdentityGoogle and IdentityAWS
	// HasDefault says that the caller has named no audience. Each run of a schedule then gets the present default.
	HasDefault bool
	// TokenURL is where Google's libraries exchange the token. It is empty for other identities.
	TokenURL string
	// HeadersOnly keeps the token out of the container. Only a HeaderRule can then use it.
	HeadersOnly bool
}

// String returns the identity as a caller writes it, which is NAME=AUDIENCE or the name of a cloud.
func (id Identity) String() string {
	if id.HasDefault {
		return id.Name
	}
	return id.Name + "=" + id.Audience
}

// IsCloud reports whether the identity configures the libraries of a cloud, which is IdentityGoogle or IdentityAWS.
func (id Identity) IsCloud(cloud string) bool { return id.Name == cloud && !id.HeadersOnly }

// IdentityFiles has the content of each file in a container's directory of tokens, by name. The agent keeps it out of
// its journal and its log.
type IdentityFiles map[string]string

// HasIdentityFiles reports whether the task's container gets a token.
func (s *Spec) HasIdentityFiles() bool {
	return slices.ContainsFunc(s.Identities, func(id Identity) bool { return !id.HeadersOnly })
}

// tokenPrefix marks a name in HeaderRule.Secrets as that of an Identity. No stored secret has a colon in its name.
const tokenPrefix = "identity:"

// TokenReference returns the entry of HeaderRule.Secrets that stands for the token with this name.
func TokenReference(name string) string { return tokenPrefix + name }

// ReferencedToken is the opposite of TokenReference. ok is false for the name of a stored secret.
func ReferencedToken(reference string) (name string, ok bool) {
	return strings.CutPrefix(reference, tokenPrefix)
}

var (
	identityName   = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)
	googleProvider = regexp.MustCompile(`^(?:https:)?(?://iam\.googleapis\.com/)?` +
		`(projects/([0-9]{1,20})/locations/[a-z0-9-]+/workloadIdentityPools/[a-z0-9-]+/providers/[a-z0-9-]+)$`)
)

// CheckIdentityName checks the name of a token. Its error completes a sentence about the name.
func CheckIdentityName(name string) error {
	switch {
	case !identityName.MatchString(name):
		return errors.New("must have 1 to 64 letters, digits and . _ - and begin with a letter or digit")
	case name == GoogleConfigFile:
		return errors.New("is reserved for the configuration of Google's libraries")
	}
	return nil
}

// CheckAudience checks the audience of a token. Its error completes a sentence about the audience.
func CheckAudience(audience string) error {
	isForbidden := func(r rune) bool { return r <= ' ' || r > '~' || r == ',' }
	if audience == "" || len(audience) > MaxAudience || strings.ContainsFunc(audience, isForbidden) {
		return fmt.Errorf("must have 1 to %d ASCII characters, without spaces or commas", MaxAudience)
	}
	return nil
}

// ParseGoogleProvider accepts the three ways in which Google spells the name of a workload identity provider. It
// returns the spelling that Google's libraries need as the audience, and the number of the provider's project. Its
// error completes a sentence about the name.
func ParseGoogleProvider(text string) (audience, project string, err error) {
	found := googleProvider.FindStringSubmatch(text)
	if found != nil {
		audience = "//iam.googleapis.com/" + found[1]
	}
	if found == nil || len(audience) > MaxAudience {
		return "", "", errors.New("must have the form //iam.googleapis.com/projects/NUMBER/locations/global/" +
			"workloadIdentityPools/POOL/providers/PROVIDER, with the project's number and not its ID")
	}
	return audience, found[2], nil
}
