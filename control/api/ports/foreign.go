package ports

import (
	"net/http"
	"strings"

	"ecs/control/api/route"
	"ecs/internal/portdomain"
	"ecs/proto/api"
)

// RefuseTaskPages refuses a request to the API that the page of a task may have caused. A browser in which somebody has
// once typed a key would add that key to it. Such a page can hide its origin, but then the browser says so.
func RefuseTaskPages(r *http.Request, domain portdomain.Domain) error {
	origin, site := r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Site")
	_, host, _ := strings.Cut(origin, "://")
	_, _, ofTask := domain.Split(host)
	// Only the mode cors lets a program send a key by itself. People may also follow a link to the API.
	mode := r.Header.Get("Sec-Fetch-Mode")
	followsLink := r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Dest") == "document"
	keyIsBrowsers := (site == "cross-site" || site == "same-site") && mode != "cors" && !followsLink
	if ofTask || origin == "null" || keyIsBrowsers {
		return route.Refusal(api.CodeForbidden, "a web page at another address has caused this request, so nothing was done; call the API from a program")
	}
	return nil
}
