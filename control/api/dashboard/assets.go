package dashboard

import (
	"crypto/rand"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"html/template"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"

	"ecs/control/api/dashboard/terminal"
	"ecs/control/api/route"
	"ecs/internal/access"
	"ecs/proto/api"
)

//go:embed assets
var assetFiles embed.FS

//go:embed templates
var templateFiles embed.FS

// assets are the static files, by name. Their URLs contain a hash of all of them, so that
// browsers can cache them until one changes.
type assets struct {
	base  string // URL path, with the hash
	hash  string
	files map[string]asset
}

type asset struct {
	kind string
	body string
}

// builtAssets reads the files on first use.
var builtAssets = sync.OnceValue(func() *assets {
	a := &assets{files: make(map[string]asset)}
	sum := sha256.New()
	// WalkDir sorts by name, so that every node computes the same hash.
	err := fs.WalkDir(assetFiles, "assets", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		body, err := assetFiles.ReadFile(name)
		if err != nil {
			return err
		}
		fmt.Fprintf(sum, "%s %d\n%s", name, len(body), body)
		a.files[path.Base(name)] = asset{kindOf(name), string(body)}
		return nil
	})
	if err != nil {
		panic(err) // the files are embedded
	}
	a.hash = hex.EncodeToString(sum.Sum(nil)[:8])
	a.base = base + "assets/" + a.hash + "/"
	return a
})

// kindOf returns the content type. It does not rely on the machine's MIME table, which
// may lack scripts.
func kindOf(name string) string {
	switch path.Ext(name) {
	case ".js":
		return "text/javascript; charset=utf-8"
	case ".css":
		return "text/css; charset=utf-8"
	case ".svg":
		return "image/svg+xml"
	}
	return mime.TypeByExtension(path.Ext(name))
}

// serveAsset serves a file. During an upgrade, a page of another version may request it. That
// page gets this version's file, but does not cache it.
func serveAsset(w http.ResponseWriter, r *route.Request) error {
	a := builtAssets()
	hash, name, _ := strings.Cut(r.PathValue("file")[1:], "/")
	file, ok := a.files[name]
	if !ok {
		http.NotFound(w, r.Request)
		return nil
	}
	if hash == a.hash {
		w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	w.Header().Set("Cross-Origin-Resource-Policy", "same-origin")
	w.Header().Set("Content-Type", file.kind)
	http.ServeContent(w, r.Request, "", time.Time{}, strings.NewReader(file.body))
	return nil
}

var templates = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Funcs(template.FuncMap{
		"plain": terminal.Plain, "sentence": sentence, "brief": brief, "short": short, "plural": plural, "command": commandOf,
		"wholeCommand": wholeCommand, "messageParts": messageParts,
		"size": size, "count": count, "cores": cores, "ms": milliseconds, "moment": moment, "clock": clock, "ago": ago,
		"memory":   func(s api.Size) string { return size(int64(s)) },
		"duration": func(d api.Duration) string { return duration(time.Duration(d)) },
		"gauges":   gaugesOf, "hours": hours, "count64": count64,
		"base":    func() string { return base },
		"key":     func(id, name string) string { return terminal.Plain(access.KeyLabel(id, name)) },
		"nonce":   rand.Text,
		"problem": func(c api.Code) string { return "/docs#" + string(c) },
	}).ParseFS(templateFiles, "templates/*.html"))
})
