package registry

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"syscall"
	"time"

	"ecs/internal/task"
)

// Error says why an image could not be read, and what that means for a task.
type Error struct {
	Outcome task.Outcome
	// Blame is task.BlameSource or task.BlameAddress if the failure may be temporary, and is empty otherwise.
	Blame task.Blame
	// Reason is a sentence for the task's owner. It names the image, the registry and the remedy.
	Reason string
	// Repairable means that the image is unusable because of the registry's copy, which a new push can repair without
	// changing the image's digest.
	Repairable bool
	// Err is the cause, or nil. Its text is safe for logs.
	Err error
}

// Error implements error.
func (e *Error) Error() string {
	if e.Err == nil {
		return e.Reason
	}
	return e.Reason + ": " + e.Err.Error()
}

// Unwrap returns e.Err.
func (e *Error) Unwrap() error { return e.Err }

// cleaned is an error whose text is one line of limited length.
type cleaned struct{ error }

func (c cleaned) Error() string { return Clean(c.error.Error()) }
func (c cleaned) Unwrap() error { return c.error }

func newError(outcome task.Outcome, cause error, format string, args ...any) *Error {
	e := &Error{Outcome: outcome, Reason: fmt.Sprintf(format, args...)}
	if cause != nil {
		e.Err = cleaned{cause}
	}
	return e
}

// Denied returns the Error for a registry that refuses the Target's credentials, or refuses access without any.
func (t Target) Denied(cause error) *Error {
	if t.Credentials == (Credentials{}) {
		// Registries give the same response for missing and for private images.
		return newError(task.ImageNotFound, cause, "image %s of registry %s is missing or private; "+
			"pass registry credentials (creds / registry_auth), or store them with `ecsctl images login`",
			t.Name, t.Registry)
	}
	return newError(task.ImageDenied, cause, "registry %s denies access to image %s with these credentials; "+
		"check the username and password (creds / registry_auth) and that this account may pull it. "+
		"A task without credentials uses those of `ecsctl images login`, until `ecsctl images logout` removes them",
		t.Registry, t.Name)
}

// NotFound returns the Error for an image that the registry does not have.
func (t Target) NotFound(cause error) *Error {
	return newError(task.ImageNotFound, cause, "registry %s has no image %s; check its name and tag",
		t.Registry, t.Name)
}

// Unavailable returns the Error for a registry that can't be used until somebody changes a name or a setting.
func (t Target) Unavailable(why string, cause error) *Error {
	return newError(task.ImageUnavailable, cause, "registry %s of image %s is not available: %s",
		t.Registry, t.Name, why)
}

// Down returns the Error for an outage of the registry.
func (t Target) Down(why string, cause error) *Error {
	e := t.Unavailable(why, cause)
	e.Blame = task.BlameSource
	return e
}

// Silent returns the Error for a registry that has sent nothing for some time.
func (t Target) Silent(after time.Duration) error {
	return t.Down(fmt.Sprintf("it sent no data for %s", after), nil)
}

// Invalid returns the Error for an image that can't be run.
func (t Target) Invalid(why string, cause error) *Error {
	return newError(task.ImageInvalid, cause,
		"image %s of registry %s can't be run: %s; use another tag or rebuild the image", t.Name, t.Registry, why)
}

// Damaged returns the Error for an image of which the registry has no intact copy. what is a phrase such as "sends a
// corrupt manifest".
func (t Target) Damaged(what string, cause error) *Error {
	e := newError(task.ImageInvalid, cause,
		"registry %s %s of image %s; push the image again, or have the registry checked", t.Registry, what, t.Name)
	e.Repairable = true
	return e
}

// TooLarge returns the Error for an image whose compressed layers have more than limit bytes.
func (t Target) TooLarge(limit int64) *Error {
	return t.Invalid(fmt.Sprintf("its layers are larger than the %d MiB that this node allows", limit>>20), nil)
}

// NoRegistry is the only reason given for a failure at a loopback or private address, unless a registry is known to be
// there. Otherwise a task could find out which ports are open, because it may name any address as its registry.
const NoRegistry = "no registry responds there; check its name, that it runs, that it speaks TLS or is one of the " +
	"engine's insecure-registries, and that the node has a client certificate if it requires one"

// errWrongContent means that a response with status 200 does not contain what was requested.
var errWrongContent = errors.New("the response is not the requested document")

// explain converts the failure of a request to the server into an Error.
func (s *server) explain(ctx context.Context, err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	if errors.As(err, new(*tls.CertificateVerificationError)) && s.hidden() {
		s.recognize(ctx)
	}
	failed, responded := errors.AsType[*statusError](err)
	// A gateway in front of a registry sends these statuses without a registry's headers. They reveal an open port
	// only while the service behind it is overloaded or down.
	overloaded := hasStatus(err, http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable,
		http.StatusGatewayTimeout)
	// A long silence reveals an open port anyway, and may come from a slow registry.
	revealed := overloaded || errors.Is(err, errNoResponse) || responded && failed.said != ""
	switch {
	case s.hidden() && !revealed:
		s.client.cfg.Log.Info("no registry responds", "registry", s.Host, "err", Clean(err.Error()))
		e := s.target.Unavailable(NoRegistry, err)
		e.Blame = task.BlameAddress
		return e
	case responded:
		return s.explainStatus(failed, errors.As(err, new(loginError)))
	}
	return s.explainConnection(err)
}

func (s *server) explainStatus(failed *statusError, atLogin bool) *Error {
	t := s.target
	delay := ""
	if failed.retryAfter > 0 {
		delay = fmt.Sprintf(", and it asks to wait %s", failed.retryAfter.Round(time.Second))
	}
	switch {
	case failed.status == http.StatusTooManyRequests && t.Registry == DockerHub:
		return t.Down("its rate limit is reached (429)"+delay+". All nodes share the limit of one account or address, "+
			"so store the image in the cluster with `ecsctl images push`, or have the operator set up a mirror", failed)
	case failed.status == http.StatusTooManyRequests:
		return t.Down("its rate limit is reached (429)"+delay, failed)
	case failed.redirected && failed.said == "":
		return t.Down(errRedirected.Error(), errRedirected)
	case failed.temporary():
		return t.Down(fmt.Sprintf("it responds with a server error (%d)%s", failed.status, delay), failed)
	case failed.refused():
		return t.Denied(failed)
	case failed.status == http.StatusNotFound && (!atLogin || failed.said != ""):
		return t.NotFound(failed)
	}
	why := fmt.Sprintf("it returned status %d to a valid request; check the registry's name", failed.status)
	return t.Unavailable(why, failed)
}

// explainConnection explains a failure that is not an HTTP status.
func (s *server) explainConnection(err error) *Error {
	t := s.target
	dns, isDNS := errors.AsType[*net.DNSError](err)
	certificate, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	operation, isOperation := errors.AsType[*net.OpError](err)
	timeout, isNetwork := errors.AsType[net.Error](err)
	wrongContent := errors.Is(err, errWrongContent) || errors.Is(err, errNoToken) || errors.Is(err, errTooLong)
	switch {
	case errors.Is(err, http.ErrSchemeMismatch):
		return t.Unavailable("it does not speak TLS; the operator can add it to the engine's insecure-registries", err)
	case errors.Is(err, errPlain):
		return t.Unavailable("it refers to a server without TLS; "+
			"the operator can add the registry to the engine's insecure-registries", err)
	case errors.Is(err, errReserved):
		return t.Unavailable("its address is link-local or that of a cloud's host service, "+
			"which is not allowed for registries", err)
	case errors.Is(err, errPrivateRealm):
		return t.Unavailable(errPrivateRealm.Error()+"; the operator can allow that by creating the directory "+
			s.CertsDir, err)
	case untrusted:
		return t.Unavailable(explainCertificate(certificate, s.CertsDir), err)
	case isOperation && operation.Op == "remote error":
		return t.Unavailable("it refuses the TLS connection; if it requires a client certificate, "+
			"the operator can put client.cert and client.key into "+s.CertsDir, err)
	case isDNS && dns.IsNotFound && !s.isRegistry():
		return t.Unavailable("no host has this name: check the registry's name", err)
	case isDNS:
		return t.Down("the name "+Clean(dns.Name)+" can't be looked up in DNS", err)
	case wrongContent && !s.isRegistry():
		return t.Unavailable("its response does not look like a registry's: check the registry's name", err)
	case wrongContent:
		return t.Down("it sends something other than what was requested, such as a maintenance page", err)
	case errors.Is(err, errRedirected), errors.Is(err, errHiddenRealm), errors.Is(err, errNoBackend):
		return t.Down(err.Error(), err)
	case errors.Is(err, syscall.ECONNREFUSED):
		return t.Down("it refuses connections", err)
	case errors.Is(err, errNoResponse), isNetwork && timeout.Timeout():
		return t.Down("it did not respond in time", err)
	}
	return t.Down("the connection broke", err)
}

// explainCertificate says what is wrong with a registry's certificate, and what helps.
func explainCertificate(err *tls.CertificateVerificationError, dir string) string {
	if name, ok := errors.AsType[x509.HostnameError](err); ok {
		return "its certificate is not valid for the name " + Clean(name.Host) + "; use a name that the certificate has"
	}
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		return "its certificate has expired or is not valid yet; renew it, or check the clock of this node"
	}
	return "its certificate is not trusted on this node; " +
		"the operator can put the certificate of the registry's CA into " + filepath.Join(dir, "ca.crt")
}
