package templates

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"ecs/control/api/e2b"
	"ecs/control/api/route"
	"ecs/control/auth"
	"ecs/control/sandbox/templates"
	"ecs/internal/access"
)

const (
	// uploadPath takes the files of a COPY step. Clients send them without their key, so the URL is signed.
	uploadPath = "/templates/files"
	// uploadWithin is for how long such a URL is valid.
	uploadWithin = time.Hour
)

// uploadGrant returns the grant for the query of an upload. It has the form of an access token, with an id that no sandbox can have.
func uploadGrant(q url.Values) auth.Grant {
	return e2b.AccessTo(fmt.Sprintf("upload\n%q%q", q.Get("hash"), q.Get("expires")))
}

// identifyBuilder is like Identify, but attributes an upload to the key for which its URL was signed.
func (h *Resource) identifyBuilder(r *route.Request) (access.Principal, error) {
	if r.Route.Path != uploadPath {
		return h.Identify(r)
	}
	r.Action = r.Route.Name
	q := r.URL.Query()
	expires, _ := strconv.ParseInt(q.Get("expires"), 10, 64) // the signature covers it
	if who, ok := h.Tokens.Check(q.Get("signature"), uploadGrant(q)); ok && who.Key == q.Get("key") && h.Now().Unix() < expires {
		return who, nil
	}
	return access.Principal{}, h.Gate.Refuse(r, "the URL of the upload is wrong or has expired, or "+
		route.KeyEnded+"; build the template again")
}

func (h *Resource) offerUpload(w http.ResponseWriter, r *route.Request) error {
	hash := r.PathValue("hash")
	if !templates.IsFilesHash(hash) {
		return e2b.Invalid("the hash of the files must be 64 hexadecimal digits in lower case")
	}
	if err := h.mayStore(r); err != nil {
		return err
	}
	expires := r.Caller.Limit(h.Now().Add(uploadWithin))
	q := url.Values{"key": {r.Caller.Key}, "hash": {hash}, "expires": {strconv.FormatInt(expires.Unix(), 10)}}
	signature, err := h.Tokens.Issue(r.Caller, uploadGrant(q))
	if err != nil {
		return err
	}
	q.Set("signature", signature)
	to := url.URL{Scheme: "http", Host: r.Host, Path: uploadPath, RawQuery: q.Encode()}
	if r.Secure || r.Header.Get("X-Forwarded-Proto") == "https" { // a caller who forges the header only misleads itself
		to.Scheme = "https"
	}
	return route.WriteJSON(w, http.StatusCreated, map[string]any{"present": h.Images.HasUpload(r.Caller.Owner, hash), "url": to.String()})
}

func (h *Resource) putFiles(w http.ResponseWriter, r *route.Request) error {
	body, err := r.OpenBody()
	if err != nil {
		return err
	}
	if err := h.mayStore(r); err != nil {
		return err
	}
	return route.NoContent(w, h.Images.PutUpload(r.Context(), r.Caller.Owner, r.Query.Get("hash"), body))
}
