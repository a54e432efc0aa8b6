package dashboard

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"

	"ecs/control/api/dashboard/session"
	"ecs/control/auth"
	"ecs/internal/access"
	"ecs/proto/api"
)

// signIn is the data of the sign-in page.
type signIn struct {
	Next  string // the page after signing in
	Key   string // as entered
	Fault string
	Note  string

	// Link is the secret of a link from ecsctl. The page posts it, so that a program that only fetches the
	// link, such as a chat's preview, does not use it up.
	Link string
	// AtOnce makes the page post Link without a click. It is false if the visitor may have come from a web page, because
	// such a page could otherwise sign its visitors in with a key of its own choice.
	AtOnce bool
}

func signInPage(t *request) error {
	s := signIn{Next: t.next(t.r.URL.Query().Get("next")), Link: t.r.URL.Query().Get("link")}
	switch {
	case s.Link != "":
		s.AtOnce = t.r.Header.Get("Sec-Fetch-Site") == "none"
	case t.known:
		t.redirect(s.Next)
		return nil
	case session.Sent(t.r):
		s.Note = "The session has ended: it is older than 12 hours, or the key was revoked, rotated or has expired. Sign in again."
	case t.r.URL.Query().Has("out"):
		s.Note = "You are signed out."
	}
	return t.render(http.StatusOK, "signin", page{Title: "Sign in", Data: s})
}

// next returns the page to open after signing in. It accepts only pages of the dashboard,
// so that a link can't redirect users to other sites.
func (t *request) next(asked string) string {
	u, err := url.Parse(asked)
	if err != nil || u.IsAbs() || u.Host != "" || path.Clean(u.Path) != u.Path || !strings.HasPrefix(u.Path, base) ||
		strings.ContainsAny(asked, "\\\r\n\t") || strings.HasPrefix(u.Path, base+"sign-") {
		return base
	}
	return u.RequestURI()
}

func signOut(t *request) error {
	session.End(t.w, t.r)
	t.redirect(base + "sign-in?out")
	return nil
}

func submitSignIn(t *request) (err error) {
	s := signIn{Next: t.next(t.r.PostForm.Get("next")), Key: strings.TrimSpace(t.r.PostForm.Get("key"))}
	var who access.Principal
	link := t.r.PostForm.Get("link")
	if link != "" {
		t.r.RemoveDeadline() // redeeming the link waits for the leader
		who, err = t.d.Sessions.Redeem(t.r.Context(), link)
	} else {
		// Copied secrets often have a space or newline at the end. A secret never does.
		who, err = t.d.Gate.Authenticate(t.r, s.Key, strings.TrimSpace(t.r.PostForm.Get("secret")))
	}
	if err == nil {
		t.r.Caller = who // for the audit record
		err = t.d.Sessions.Begin(t.w, t.r, who)
	}
	if err == nil {
		t.redirect(s.Next)
		return nil
	}
	p, _ := t.d.Problems.Describe(t.r, err)
	s.Fault = sentence(p.Detail)
	switch {
	case link != "" && p.Code == api.CodeUnauthorized:
		s.Fault += " Run `ecsctl dashboard` again for a new one."
	case errors.As(err, new(*auth.ExpiredError)): // its text has the remedy
	case p.Code == api.CodeUnauthorized:
		s.Fault = "Key and secret do not belong together, or the key was revoked or rotated. " +
			"Check whether the secret is complete. It was shown only once, when the key was created or rotated."
	case p.RetryAfter > 0:
		wait := seconds(p.RetryAfter)
		t.w.Header().Set("Retry-After", fmt.Sprint(wait))
		s.Fault += fmt.Sprintf(" Try again in %d s.", wait)
	}
	return t.render(p.Status, "signin", page{Title: "Sign in", Data: s})
}
