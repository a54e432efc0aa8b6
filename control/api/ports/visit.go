package ports

import (
	"cmp"
	"fmt"
	"net/url"
	"strings"
	"time"

	"ecs/control/api/porttoken"
	"ecs/control/api/route"
	"ecs/control/auth"
	"ecs/internal/access"
	"ecs/internal/task"
)

// permission is the reason for which a request may reach a port.
type permission int

const (
	byLink   permission = iota // the token is in the path
	byCookie                   // a browser has opened a link before
	byHeader                   // a program has sent the token for all ports
	byPublicPort
)

// visit is what identify has found out about a request.
type visit struct {
	porttoken.Scope
	permission permission
	token      string    // empty for a public port
	until      time.Time // zero if the permission does not expire
	atAddress  bool      // false if the request came to the API's own host, and has named the port in headers
	tls        bool
	origin     string
	// resumes says that requests resume the sandbox. Error pages then do not reload, or a forgotten tab would undo every pause.
	resumes bool
}

func visitOf(r *route.Request) *visit { return r.Identified.(*visit) }

func (v *visit) newLink() string {
	return fmt.Sprintf("The owner of the task gets a new link with `ecsctl url %.64s %d`", v.Task, v.Port)
}

func (v *visit) expired() string {
	if v.permission == byHeader {
		return "the traffic access token has expired with its login; log in again, and connect to the sandbox again"
	}
	return "the link expired on " + v.until.UTC().Format("2 January 2006 at 15:04 UTC") + ". " + v.newLink()
}

// isRevoked reports whether the owner of a task has revoked the token of the visit.
func (v *visit) isRevoked(t *task.Task) bool {
	return v.permission != byPublicPort && t != nil && porttoken.IsRevoked(v.token, t)
}

func (v *visit) revoked() string {
	if v.permission == byHeader {
		return porttoken.TrafficTokenRevoked
	}
	return "the link was revoked. " + v.newLink()
}

// identify returns the key that answers for a request. Its refusals do not tell whether a task exists.
func (p *Proxy) identify(r *route.Request) (access.Principal, error) {
	cluster := p.Policy().Ports
	target, named := targetOf(r.Request)
	v := &visit{Scope: target, tls: usesTLS(r, cluster.Domain), token: cutToken(r.URL)}
	_, _, v.atAddress = cluster.Domain.Split(r.Host)
	v.origin = scheme(v.tls) + "://" + r.Host
	r.Action, r.Identified = action, v

	if !named {
		return access.Principal{}, p.Gate.Refuse(r, "the host name of this link is not the address of a port. The cluster's setting port_domain "+
			"may have changed, so get a new link. If that fails too, a proxy changes the header Host, which `ecsctl doctor` checks")
	}
	if v.token != "" {
		return p.check(r, v.Scope, "the link is incomplete or belongs to another address, or "+route.KeyEnded+". "+
			v.newLink())
	}
	if v.token = r.Header.Get(porttoken.HeaderToken); v.token != "" {
		v.permission = byHeader
		return p.check(r, porttoken.Scope{Task: v.Task}, "the traffic access token is wrong, or "+route.KeyEnded+
			"; connect to the sandbox again")
	}
	if t := p.State.Snapshot().Task(task.ID(v.Task)); t != nil && isPublic(t, v.Port, cluster) {
		if who, valid := submitter(t, p.Tokens.Keys); valid {
			v.permission = byPublicPort
			return who, nil
		}
	}
	v.permission, v.token = byCookie, cookieValue(r.Request, cookieToken, v.tls)
	detail := "this address is private, and you have not opened a link to it that is still valid. " + v.newLink()
	if !navigates(r.Request) {
		detail += ". E2B's clients can send the sandbox's trafficAccessToken in the header " + porttoken.HeaderToken
	}
	if !cluster.AllowPublic {
		detail += ". This cluster has no public ports, because its setting allow_public_ports is off"
	}
	return p.check(r, v.Scope, detail)
}

// check verifies the token of a visit. ifWrong is the message for a token that is not valid.
func (p *Proxy) check(r *route.Request, scope porttoken.Scope, ifWrong string) (access.Principal, error) {
	v := visitOf(r)
	who, until, ok := p.Tokens.Check(v.token, scope)
	if !ok {
		return access.Principal{}, p.Gate.Refuse(r, ifWrong)
	}
	if v.isRevoked(p.State.Snapshot().Task(task.ID(v.Task))) {
		return access.Principal{}, p.Gate.Refuse(r, v.revoked())
	}
	if v.until = until; !until.IsZero() && !p.Now().Before(until) {
		return access.Principal{}, p.Gate.Refuse(r, v.expired())
	}
	return who, nil
}

// submitter returns the key that has submitted a task. Its public ports close when that key is revoked.
func submitter(t *task.Task, keys auth.Authenticator) (who access.Principal, valid bool) {
	who, _, valid = keys.Holder(cmp.Or(t.SubmittedBy, t.Owner))
	return who, valid && who.Owner == t.Owner
}

// cutToken removes the token of a link from a URL, so that neither the task nor the log gets it. It returns "" for other URLs.
func cutToken(u *url.URL) string {
	rest, isLink := strings.CutPrefix(u.EscapedPath(), linkPrefix)
	if !isLink {
		return ""
	}
	token, rest, _ := strings.Cut(rest, "/")
	// A link ends with a slash, and many programs append a path that begins with one. In a redirect, two slashes would name a host.
	u.RawPath = "/" + strings.TrimLeft(rest, "/")
	u.Path, _ = url.PathUnescape(u.RawPath) // a part of an escaped path is valid
	return token
}
