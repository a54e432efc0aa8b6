//go:build full

package registries_test

import (
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"
)

const digestHeader = "Docker-Content-Digest"

// change is a function that changes a response.
type change = func(*exchange)

// each applies a change to the successful responses of one kind. An empty method stands for all methods.
func each(method string, kind kind, apply change) change {
	return func(x *exchange) {
		if x.kind == kind && x.status < 300 && (method == "" || x.Method == method) {
			apply(x)
		}
	}
}

// once applies a change to the first GET of each object of one kind.
func once(kind kind, apply change) change {
	return each("GET", kind, func(x *exchange) {
		if x.first {
			apply(x)
		}
	})
}

// both applies two changes.
func both(first, second change) change { return func(x *exchange) { first(x); second(x) } }

func status(code int) change        { return func(x *exchange) { x.fail(code) } }
func set(name, value string) change { return func(x *exchange) { x.header.Set(name, value) } }
func omit(name string) change       { return func(x *exchange) { x.header[name] = nil } }
func disconnect(*exchange)          { hangUp() }
func cutInHalf(x *exchange)         { x.halfway(hangUp) }
func addCharset(x *exchange)        { x.header["Content-Type"][0] += "; charset=utf-8" }

// compress compresses the body for the transfer, if the client allows that.
func compress(x *exchange) {
	if strings.Contains(x.Header.Get("Accept-Encoding"), "gzip") {
		x.header.Set("Content-Encoding", "gzip")
		x.body = gzipped(x.body)
	}
}

// unavailable refuses the requests of one kind for some time after the first one.
func unavailable(kind kind, code int, d time.Duration) change {
	return each("", kind, func(x *exchange) {
		if x.elapsed < d {
			x.fail(code)
			x.header.Set("Retry-After", fmt.Sprint(int((d - x.elapsed + time.Second - 1).Seconds())))
		}
	})
}

// ranged applies a change to the responses to requests for a part of a layer.
func ranged(apply change) change {
	return func(x *exchange) {
		if x.kind == layerKind && x.Header.Get("Range") != "" {
			apply(x)
		}
	}
}

func ignoreRange(x *exchange) {
	x.status, x.body = http.StatusOK, x.hub.img.objects[path.Base(x.URL.Path)].content
	x.header.Del("Content-Range")
}

// failingOnce returns registries that recover. They come first in a test, because clients wait before they retry.
func failingOnce() []behaviour {
	cut := once(layerKind, cutInHalf)
	all := []behaviour{
		{name: "a layer gets 503 with Retry-After 30", only: classic,
			serve: unavailable(layerKind, 503, 30*time.Second)},
		{name: "a layer gets 429 with Retry-After 3", only: neither, serve: unavailable(layerKind, 429, 3*time.Second)},
		{name: "Retry-After is no number", serve: once(layerKind, both(status(503), set("Retry-After", "soon")))},
		{name: "Retry-After is a past date",
			serve: once(layerKind, both(status(503), set("Retry-After", "Fri, 31 Dec 1999 23:59:59 GMT")))},
		{name: "a layer gets no response once", only: classic, serve: once(layerKind, disconnect)},
		{name: "a layer gets one 401", access: anyToken, serve: once(layerKind, (*exchange).challenge)},
		{name: "a layer is cut off once", serve: cut},
		{name: "a layer is cut off once over HTTP2", serve: cut, tls: true},
		{name: "a layer is cut off twice", serve: both(cut, ranged(func(x *exchange) {
			if len(x.body) > 15<<10 {
				cutInHalf(x)
			}
		}))},
		{name: "a layer ends early once without an error", only: neither,
			serve: once(layerKind, func(x *exchange) { x.body = x.body[:len(x.body)/2] })},
		{name: "a layer is a web page once", only: neither, serve: once(layerKind, (*exchange).page)},
		{name: "Range gets 416", only: classic, serve: both(cut, ranged(status(416)))},
		{name: "Range gets 400", only: classic, serve: both(cut, ranged(status(400)))},
		{name: "Range is ignored", serve: both(cut, ranged(ignoreRange))},
		{name: "Range gets no Content-Range", serve: both(cut, ranged(omit("Content-Range")))},
		{name: "Range gets the whole layer with 206", only: classic, serve: both(cut, ranged(func(x *exchange) {
			ignoreRange(x)
			x.status = http.StatusPartialContent
			x.header.Set("Content-Range", fmt.Sprintf("bytes 0-%d/%d", len(x.body)-1, len(x.body)))
		}))},
		{name: "Range gets an unknown total", serve: both(cut, ranged(func(x *exchange) {
			part, _, _ := strings.Cut(x.header.Get("Content-Range"), "/")
			x.header.Set("Content-Range", part+"/*")
		}))},
		{name: "Range gets wrong bytes", only: classic,
			serve: both(cut, ranged(func(x *exchange) { x.body = make([]byte, len(x.body)) }))},
		{name: "the configuration is cut off once", serve: once(configKind, cutInHalf)},
		{name: "the configuration gets one 500", serve: once(configKind, status(500))},
		{name: "a manifest gets one 500", only: containerd, serve: once(manifestKind, status(500))},
		{name: "a manifest gets no response once", only: neither, serve: once(manifestKind, disconnect)},
		{name: "a token gets one 500", only: neither, access: anyToken, serve: once(tokenKind, status(500))},
	}
	for code, only := range map[int]store{400: classic, 403: classic, 404: classic, 408: "", 500: "", 502: classic} {
		name := fmt.Sprint("a layer gets one ", code)
		all = append(all, behaviour{name: name, only: only, serve: once(layerKind, status(code))})
	}
	return all
}

// toStorage redirects the requests for blobs to the URL that location returns for their path in the storage service.
func toStorage(code int, location func(x *exchange, path string) string) change {
	return func(x *exchange) {
		if x.status < 300 && strings.Contains(x.URL.Path, "/blobs/") {
			x.redirect(code, location(x, storagePath+path.Base(x.URL.Path)))
		}
	}
}

// inStorage applies a change to the responses of the storage service.
func inStorage(apply change) change {
	return func(x *exchange) {
		if strings.HasPrefix(x.URL.Path, storagePath) {
			apply(x)
		}
	}
}

func atOtherHost(x *exchange, path string) string { return x.url(x.hub.otherHost, path) }

func oddBlobs() []behaviour {
	const signature = "?X-Amz-Credential=a%2Fb&sig=c%2Bd%3D&empty=&z=1&a=2"
	signed := toStorage(307, func(x *exchange, path string) string { return atOtherHost(x, path) + signature })
	all := []behaviour{
		{name: "an ordinary registry"},
		{name: "a certificate that nobody has signed", only: classic, tls: true, access: passwordToken},
		{name: "HEAD of a layer gets 405", serve: each("HEAD", layerKind, status(405))},
		{name: "a layer has no Content-Length", serve: each("", layerKind, omit("Content-Length"))},
		{name: "a layer has no digest header", serve: each("", layerKind, omit(digestHeader))},
		{name: "a layer has a wrong digest header", serve: each("", layerKind, set(digestHeader, digestOf(nil)))},
		{name: "a layer has the type of a web page", serve: each("", layerKind, set("Content-Type", "text/html"))},
		{name: "a layer is compressed for the transfer", serve: each("GET", layerKind, compress)},
		{name: "the configuration is compressed for the transfer", serve: each("GET", configKind, compress)},
		{name: "a whole layer comes with 206", serve: each("GET", layerKind, func(x *exchange) {
			x.status = http.StatusPartialContent
			x.header.Set("Content-Range", fmt.Sprintf("bytes 0-%d/%d", len(x.body)-1, len(x.body)))
		})},
		{name: "every response closes its connection", access: anyToken, serve: set("Connection", "close")},
		{name: "a relative redirect", serve: toStorage(307, func(_ *exchange, path string) string { return path })},
		{name: "a redirect to another port", access: passwordToken,
			serve: toStorage(307, func(x *exchange, path string) string { return x.url(x.hub.otherPort, path) })},
		{name: "a redirect with a signature", serve: both(signed, inStorage(func(x *exchange) {
			if "?"+x.URL.RawQuery != signature {
				x.fail(http.StatusForbidden)
			}
		}))},
		{name: "a signed URL has expired once", only: classic,
			serve: both(signed, inStorage(once(layerKind, status(403))))},
		{name: "the storage service refuses credentials", access: passwordToken,
			serve: both(signed, inStorage(func(x *exchange) {
				if x.Header.Get("Authorization") != "" {
					x.fail(http.StatusBadRequest)
				}
			}))},
		{name: "the storage service cuts a layer off", serve: both(signed, inStorage(once(layerKind, cutInHalf)))},
		{name: "eight redirects in a row", serve: both(toStorage(302, atOtherHost), inStorage(func(x *exchange) {
			if len(x.URL.RawQuery) < 7 {
				x.redirect(http.StatusFound, x.URL.Path+"?"+x.URL.RawQuery+"x")
			}
		}))},
	}
	for _, code := range []int{301, 303, 308} {
		all = append(all, behaviour{name: fmt.Sprint("a redirect with ", code), serve: toStorage(code, atOtherHost)})
	}
	return all
}

func oddManifests() []behaviour {
	head := func(apply change) change { return each("HEAD", manifestKind, apply) }
	get := func(apply change) change { return each("GET", manifestKind, apply) }
	always := func(apply change) change { return each("", manifestKind, apply) }
	all := []behaviour{
		{name: "HEAD gets 405", serve: head(status(405))},
		{name: "HEAD gets 401 with a valid token", only: classic, access: anyToken, serve: head((*exchange).challenge)},
		{name: "HEAD gets a web page", serve: head((*exchange).page)},
		{name: "HEAD has no digest", serve: head(omit(digestHeader))},
		{name: "HEAD has no Content-Length", only: containerd, serve: head(omit("Content-Length"))},
		{name: "HEAD has Content-Length 0", only: classic, serve: head(set("Content-Length", "0"))},
		{name: "HEAD has a wrong Content-Type", only: classic, serve: head(set("Content-Type", "text/plain"))},
		{name: "a manifest has no digest header", serve: always(omit(digestHeader))},
		{name: "GET of a manifest has a wrong digest header", serve: get(set(digestHeader, digestOf(nil)))},
		{name: "GET of a manifest has a malformed digest header", serve: get(set(digestHeader, "none"))},
		{name: "a manifest has no Content-Length", only: containerd, serve: always(omit("Content-Length"))},
		{name: "a manifest has a charset", serve: always(addCharset)},
		{name: "an index has a charset", image: indexed, serve: always(addCharset)},
		{name: "Content-Type is in capitals", only: classic, image: indexed,
			serve: always(func(x *exchange) {
				x.header.Set("Content-Type", strings.ToUpper(x.header.Get("Content-Type")))
			})},
		{name: "a Docker manifest has the Content-Type of OCI", only: containerd,
			serve: always(set("Content-Type", ociFormat.manifest))},
		{name: "GET of a manifest has no Content-Type", only: containerd, serve: get(omit("Content-Type"))},
		{name: "GET of a manifest has the type of any JSON", only: containerd,
			serve: get(set("Content-Type", "application/json"))},
		{name: "GET of an index has the type of any bytes", only: containerd, image: indexed,
			serve: get(set("Content-Type", "application/octet-stream"))},
		{name: "a manifest is compressed for the transfer", serve: get(compress)},
		{name: "a manifest needs its type in Accept", image: func(img *image) { img.format = ociFormat; indexed(img) },
			serve: always(func(x *exchange) {
				if !strings.Contains(strings.Join(x.Header["Accept"], ","), x.header.Get("Content-Type")) {
					x.fail(http.StatusNotFound)
				}
			})},
		{name: "a manifest exists only under its tag", only: classic, serve: always(func(x *exchange) {
			if strings.Contains(x.URL.Path, "sha256:") {
				x.fail(http.StatusNotFound)
			}
		})},
		{name: "HEAD has the digest of a missing manifest", only: classic,
			serve: head(set(digestHeader, digestOf(nil)))},
		{name: "Accept must have one type on each line", only: classic, serve: always(func(x *exchange) {
			if !slices.Contains(x.Header["Accept"], x.header.Get("Content-Type")) {
				x.fail(http.StatusNotFound)
			}
		})},
		{name: "a manifest is redirected", serve: always(func(x *exchange) {
			if x.Host != x.hub.otherHost {
				x.redirect(http.StatusTemporaryRedirect, atOtherHost(x, x.URL.Path))
			}
		})},
		{name: "the whole registry has moved", access: anyToken, serve: func(x *exchange) {
			if x.Host != x.hub.otherPort {
				x.redirect(http.StatusPermanentRedirect, x.url(x.hub.otherPort, x.URL.RequestURI()))
			}
		}},
	}
	for _, code := range []int{400, 401, 403, 404, 429, 500, 501, 503} {
		all = append(all, behaviour{name: fmt.Sprint("HEAD gets ", code), only: classic, serve: head(status(code))})
	}
	return all
}

func oddPings() []behaviour {
	ping := func(apply change) change {
		return func(x *exchange) {
			if x.kind == pingKind {
				apply(x)
			}
		}
	}
	all := []behaviour{
		{name: "no response names the API's version", serve: omit("Docker-Distribution-Api-Version")},
		{name: "the ping gets a web page", serve: ping((*exchange).page)},
		{name: "the ping gets no response", only: containerd, serve: ping(disconnect)},
		{name: "only the ping needs no token", only: containerd, access: passwordToken,
			serve: ping(func(x *exchange) { x.replace(200) })},
		{name: "only the ping needs a token", serve: ping((*exchange).challenge)},
		{name: "the ping gets 404 and the rest needs a password", only: containerd, access: basic,
			serve: ping(status(404))},
	}
	for _, code := range []int{400, 401, 403, 404, 500, 503} {
		all = append(all, behaviour{name: fmt.Sprint("the ping gets ", code), serve: ping(status(code))})
	}
	return all
}
