package idtoken

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"ecs/internal/access"
)

// These issuers give a token to anybody who has an account.
const (
	Google = "https://accounts.google.com"
	GitHub = "https://token.actions.githubusercontent.com"
	GitLab = "https://gitlab.com"
)

// ClaimEmail is the claim with a person's address.
const ClaimEmail = "email"

// ownedClaims are the claims of public issuers whose values only their owner can obtain. For example, anybody can have
// a branch main, or call another repository's reusable workflow.
var ownedClaims = map[string][]string{
	Google: {"email", "hd", "sub"},
	GitHub: {"repository", "repository_id", "repository_owner", "repository_owner_id", "enterprise", "enterprise_id",
		"workflow_ref", "sub"},
	GitLab: {"project_path", "project_id", "namespace_path", "namespace_id", "sub"},
}

// commonClaims are the claims of other issuers that everybody has, or whose values a user chooses.
var commonClaims = []string{
	"iss", "aud", "azp", "client_id", "appid", "exp", "iat", "nbf", "jti", "nonce", "auth_time", "acr", "amr", "typ",
	"ver", "scope", "scp", "token_use", "email_verified", "phone_number_verified", "name", "given_name",
	"family_name", "middle_name", "nickname", "picture", "profile", "website", "gender", "birthdate", "locale",
	"zoneinfo", "ref", "ref_path", "ref_type", "ref_protected", "environment", "event_name", "workflow",
	"pipeline_source", "runner_environment", "repository_visibility", "project_visibility",
	"build_branch", "build_tag", "pipeline_slug", "step_key", "preferred_username", "address", "phone_number",
}

// publicDomains are the best-known domains in which anybody can get an address.
var publicDomains = strings.Fields(`gmail.com googlemail.com outlook.com hotmail.com live.com msn.com yahoo.com aol.com
	icloud.com me.com proton.me protonmail.com gmx.com gmx.de gmx.net web.de mail.com mail.ru yandex.com yandex.ru
	zoho.com fastmail.com qq.com 163.com users.noreply.github.com developer.gserviceaccount.com
	appspot.gserviceaccount.com`)

// CanonicalIssuer returns the URL of an issuer. Google's tokens may leave out the scheme.
func CanonicalIssuer(issuer string) string {
	if "https://"+issuer == Google {
		return Google
	}
	return issuer
}

// CheckIssuer refuses an issuer whose keys could be replaced on the way, or that may be an ECS cluster. own is this
// cluster's issuer, or empty.
func CheckIssuer(issuer, own string) error {
	u, err := url.Parse(issuer)
	if err != nil || u.Hostname() == "" || u.User != nil || strings.ContainsAny(issuer, "?#") {
		return errors.New("the issuer must be a URL as in the claim iss, such as " + Google)
	}
	if u.Scheme != "https" && (u.Scheme != "http" || !isLoopback(u)) {
		return errors.New("the issuer must use https, unless it is on the control node's loopback address")
	}
	host := strings.TrimSuffix(access.FoldName(u.Hostname()), ".")
	isOwn := strings.EqualFold(strings.TrimRight(issuer, "/"), strings.TrimRight(own, "/"))
	if isOwn || strings.HasSuffix(host, ".ecs.internal") {
		return errors.New("the issuer is that of an ECS cluster, whose tokens are for tasks and cannot be used to log in")
	}
	return nil
}

// checkKeysURL refuses plain HTTP for an issuer's keys, and keeps a remote issuer from naming this machine.
func checkKeysURL(issuer, keys string) error {
	from, _ := url.Parse(issuer) // CheckIssuer has accepted it
	to, err := url.Parse(keys)
	if err == nil && isLoopback(to) == isLoopback(from) && (to.Scheme == "https" || isLoopback(to)) {
		return nil
	}
	return fmt.Errorf("its jwks_uri %.100q must use https, and be a loopback address only if the issuer is", keys)
}

func isLoopback(u *url.URL) bool {
	address, _ := netip.ParseAddr(u.Hostname()) // the zero value is not a loopback address
	return address.IsLoopback() || u.Hostname() == "localhost"
}

// CheckRule refuses a rule that would admit anybody or could never match. own is as for CheckIssuer.
func CheckRule(r *access.Rule, own string) error {
	if err := CheckIssuer(r.Issuer, own); err != nil {
		return err
	}
	for _, domain := range []string{r.Domain, r.Claims["hd"]} {
		if slices.Contains(publicDomains, access.FoldName(domain)) {
			return fmt.Errorf("anybody can get an address at %s: name the whole address instead", domain)
		}
	}
	if isCommon(r.PersonClaim) {
		return fmt.Errorf("the claim %s cannot name a person, because people share it or can change it", r.PersonClaim)
	}
	labels := strings.Split(r.Domain, ".")
	if r.Domain != "" && (len(labels) < 2 || slices.Contains(labels, "") || strings.ContainsAny(r.Domain, "@*/, ")) {
		return errors.New("the domain must be one whole name, such as example.com; each subdomain needs its own rule")
	}
	isNarrow := r.Domain != ""
	for _, name := range slices.Sorted(maps.Keys(r.Claims)) {
		if value := r.Claims[name]; name == "" || strings.TrimSpace(value) == "" || strings.Contains(value, "*") {
			return fmt.Errorf("the condition on the claim %q needs a whole value, which is not empty and has no *", name)
		}
		isNarrow = isNarrow || narrows(r.Issuer, name)
	}
	if isNarrow {
		return nil
	}
	examples := "an address, a domain, a repository or a group"
	if owned := ownedClaims[r.Issuer]; owned != nil {
		examples = "one of the claims " + strings.Join(owned, ", ")
	}
	return errors.New("the rule would admit anybody who can get a token from its issuer: add a condition on " + examples)
}

// narrows reports whether a condition on a claim admits only some of an issuer's users.
func narrows(issuer, claim string) bool {
	if owned := ownedClaims[issuer]; owned != nil {
		return slices.Contains(owned, claim)
	}
	return !isCommon(claim)
}

// isCommon reports whether a claim is one of commonClaims, or is inside one.
func isCommon(claim string) bool {
	outermost, _, _ := strings.Cut(claim, ".")
	return slices.Contains(commonClaims, outermost)
}

// DefaultPersonClaim returns the claim that names a person if a rule chooses none. That is the address wherever it can
// be, because an admin blocks somebody by that. All jobs of a repository count as one person, because GitHub's subject
// has the branch, and a new branch should not get new limits.
func DefaultPersonClaim(r *access.Rule) string {
	switch {
	case r.Domain != "" || r.Claims[ClaimEmail] != "" || r.Claims["hd"] != "":
		return ClaimEmail
	case r.Issuer == GitHub || r.Claims["repository"] != "":
		return "repository"
	case r.Issuer == GitLab || r.Claims["project_path"] != "":
		return "project_path"
	case r.Claims["sub"] != "":
		return "sub"
	}
	return ClaimEmail
}
