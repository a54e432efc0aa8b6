// Package docs serves the description of the HTTP API: the file openapi.yaml, and a reference
// that it builds from that file, guide.md and the directory examples.
//
// The reference is one HTML document that shows one page at a time, chosen by the fragment of
// its URL. Links such as /docs#not_found, the type of every problem, thus need no script.
//
// It does not use a ready-made renderer such as Scalar or Redoc. These are large scripts that
// their makers publish on npm, and they need a Content-Security-Policy that allows inline
// styles. The reference shares its origin with the dashboard, so any script here could act as
// the person who is signed in there.
package docs

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"errors"
	"fmt"
	"html/template"
	"io"
	"net/http"
	"strings"
	"sync"

	"ecs/control/api/route"
	"ecs/proto/api"
)

var (
	//go:embed docs.html examples
	files embed.FS
	//go:embed docs.css
	style string
	//go:embed docs.js
	script string
	//go:embed guide.md
	guide string
)

// Resource serves the index and the description of the API.
type Resource struct {
	Version   string
	Dashboard string // the path of the dashboard
}

// Routes returns the routes of the resource.
func (h *Resource) Routes() []route.Route {
	return []route.Route{
		{Method: "GET", Path: "/", Role: route.Anybody, Handle: h.index, Query: route.AnyQuery},
		{Method: "GET", Path: "/docs", Role: route.Anybody, Handle: ServePage, Query: route.AnyQuery},
		{Method: "GET", Path: "/openapi.yaml", Role: route.Anybody, Handle: serveOpenAPI, Query: route.AnyQuery},
	}
}

// index serves GET /. It redirects browsers to the dashboard, and tells other clients where the documentation is.
func (h *Resource) index(w http.ResponseWriter, r *route.Request) error {
	w.Header().Set("Vary", "Accept")
	if strings.Contains(r.Header.Get("Accept"), "text/html") {
		http.Redirect(w, r.Request, h.Dashboard, http.StatusSeeOther)
		return nil
	}
	return route.WriteJSON(w, http.StatusOK, api.Index{Version: h.Version, Documentation: "/docs", OpenAPI: "/openapi.yaml", Dashboard: h.Dashboard})
}

// serveOpenAPI serves GET /openapi.yaml.
func serveOpenAPI(w http.ResponseWriter, _ *route.Request) error {
	w.Header().Set("Content-Type", "application/yaml")
	_, _ = io.WriteString(w, api.OpenAPI()) // an error means that the client has disconnected
	return nil
}

// ServePage serves GET /docs, the reference. Its Content-Security-Policy allows its own style
// and script, and no request to any host.
func ServePage(w http.ResponseWriter, r *route.Request) error {
	page, err := builtPage()
	if err != nil {
		return fmt.Errorf("build the documentation page: %w", err)
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", page.policy)
	w.Header().Add("Vary", "Accept-Encoding")
	body := page.plain
	if acceptsGzip(r) {
		w.Header().Set("Content-Encoding", "gzip")
		body = page.gzipped
	}
	_, _ = w.Write(body) // an error means that the client has disconnected
	return nil
}

// acceptsGzip reports whether the client accepts gzip. It ignores "gzip;q=...", because the weight may be 0.
func acceptsGzip(r *route.Request) bool {
	for coding := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		if strings.TrimSpace(coding) == "gzip" {
			return true
		}
	}
	return false
}

type page struct {
	plain, gzipped []byte
	policy         string
}

// builtPage builds the page on first use.
var builtPage = sync.OnceValues(func() (page, error) {
	plain, err := render(api.OpenAPI())
	if err != nil {
		return page{}, err
	}
	var gzipped bytes.Buffer
	packer := gzip.NewWriter(&gzipped)
	_, err = packer.Write(plain)
	if err := errors.Join(err, packer.Close()); err != nil {
		return page{}, err
	}
	policy := "default-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
		"style-src " + hashSource(style) + "; script-src " + hashSource(script)
	return page{plain, gzipped.Bytes(), policy}, nil
})

func hashSource(text string) string {
	hash := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(hash[:]) + "'"
}

// render returns the reference for an OpenAPI description.
func render(openAPI string) ([]byte, error) {
	ref, err := newReference(openAPI)
	if err != nil {
		return nil, err
	}
	layout, err := template.New("docs.html").Funcs(template.FuncMap{
		"markdown": newMarkdown(ref.anchors()).render,
		"guide":    func() string { return guide },
		"style":    func() template.CSS { return template.CSS(style) },
		"script":   func() template.JS { return template.JS(script) },
	}).ParseFS(files, "docs.html")
	if err != nil {
		return nil, err
	}
	var html bytes.Buffer
	err = layout.Execute(&html, ref)
	return html.Bytes(), err
}
