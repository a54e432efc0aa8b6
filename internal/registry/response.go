package registry

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"ecs/internal/text"
)

const (
	// maxDocument limits the size of a manifest, a configuration or a token, in bytes. Registries refuse manifests over
	// 4 MiB.
	maxDocument = 8 << 20
	// maxErrorBody limits how many bytes of a failed response are read.
	maxErrorBody = 64 << 10
	// bodyWithin limits the time for reading a body that is not a blob.
	bodyWithin = 2 * time.Minute
)

var errTooLong = fmt.Errorf("the response is longer than %d bytes", maxDocument)

// statusError is a response with an unexpected status.
type statusError struct {
	status int
	// said holds the error codes and messages of the response. It is empty unless the body has a registry's format. The
	// body of any other web server must not reach the caller.
	said string
	// challenge is the response's request for authentication, if it has one.
	challenge challenge
	// byRegistry means that the response has a registry's headers or body.
	byRegistry bool
	// redirected means that the response comes from another host, to which the registry has redirected the request.
	redirected bool
	// retryAfter is how long the response asks the client to wait, or 0.
	retryAfter time.Duration
}

func (e *statusError) Error() string { return Clean(fmt.Sprintf("HTTP %d%s", e.status, e.said)) }

// refused reports whether the status means that the caller has no access.
func (e *statusError) refused() bool {
	return e.status == http.StatusUnauthorized || e.status == http.StatusForbidden
}

// isBareNotFound reports whether the response is a status 404 that any web server could have sent.
func (e *statusError) isBareNotFound() bool { return e.status == http.StatusNotFound && !e.byRegistry }

// temporary reports whether the same request may succeed later.
func (e *statusError) temporary() bool {
	return e.status >= 500 || e.status == http.StatusTooManyRequests || e.status == http.StatusRequestTimeout
}

// readStatusError describes and closes a failed response.
func readStatusError(resp *http.Response) *statusError {
	body, _ := readBody(resp, maxErrorBody, connectWithin) // The status is enough if the body can't be read.
	said := parseErrors(body)
	return &statusError{
		status:     resp.StatusCode,
		said:       said,
		challenge:  parseChallenge(resp.Header),
		byRegistry: said != "" || isFromRegistry(resp.Header),
		retryAfter: retryAfter(resp.Header),
	}
}

// parseErrors returns the codes and messages of a registry's error response. It returns "" for any other body.
func parseErrors(body []byte) (said string) {
	var response struct {
		Errors []struct{ Code, Message string }
	}
	if json.Unmarshal(body, &response) != nil {
		return ""
	}
	for _, e := range response.Errors[:min(len(response.Errors), 4)] {
		if e.Code != "" {
			said += fmt.Sprintf(" %s (%s)", e.Code, e.Message)
		}
	}
	return said
}

// readDocument reads and closes a response of at most maxDocument bytes.
func readDocument(resp *http.Response) ([]byte, error) {
	body, err := readBody(resp, maxDocument+1, bodyWithin)
	if len(body) > maxDocument {
		return nil, errTooLong
	}
	return body, err
}

// discard closes a response. It first reads the body, so that the connection can be reused.
func discard(resp *http.Response) { _, _ = readBody(resp, maxErrorBody, connectWithin) }

// readBody reads at most limit bytes of a response within a time limit, and closes the response.
func readBody(resp *http.Response, limit int64, within time.Duration) ([]byte, error) {
	defer resp.Body.Close()
	timeout := time.AfterFunc(within, func() { resp.Body.Close() })
	body, err := io.ReadAll(io.LimitReader(resp.Body, limit))
	if !timeout.Stop() {
		return nil, errors.Join(errNoResponse, err)
	}
	return body, err
}

// Clean returns the first line of an untrusted text, shortened and without unprintable characters.
func Clean(foreign string) string {
	const most = 300
	first, _, _ := strings.Cut(foreign, "\n")
	runes := []rune(text.Line(first, text.AllAs("")))
	return string(runes[:min(most, len(runes))])
}
