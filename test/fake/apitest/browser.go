package apitest

import (
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"path"
	"strings"

	"ecs/internal/task"
)

// Act posts a form, and returns the id of the page that it leads to.
func (b *Browser) Act(address, form string) task.ID {
	b.w.T.Helper()
	a := b.Do(http.MethodPost, address, form)
	if a.Status != http.StatusSeeOther {
		b.w.T.Fatalf("%s: got %d %s", address, a.Status, a.Body)
	}
	return task.ID(path.Base(a.Header.Get("Location")))
}

// Browser is a browser with cookies that does not follow redirects.
type Browser struct {
	w      *World
	client *http.Client
}

// Browser returns a browser that is not signed in.
func (w *World) Browser() *Browser {
	w.T.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		w.T.Fatal(err)
	}
	return &Browser{w, &http.Client{Jar: jar, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}}
}

// Do sends a request with an encoded form, which may be empty, and with pairs of header names and values.
func (b *Browser) Do(method, path, form string, header ...string) Answer {
	b.w.T.Helper()
	req, err := http.NewRequest(method, b.w.URL+path, strings.NewReader(form))
	if err != nil {
		b.w.T.Fatal(err)
	}
	req.Header.Set("Accept", "text/html")
	if form != "" {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := b.client.Do(req)
	if err != nil {
		b.w.T.Fatalf("%s %s: %v", method, path, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		b.w.T.Fatalf("%s %s: %v", method, path, err)
	}
	return Answer{resp.StatusCode, resp.Header, body}
}

// Get opens a page.
func (b *Browser) Get(path string) Answer { return b.Do(http.MethodGet, path, "") }

// SignIn sends the form for signing in.
func (b *Browser) SignIn(key string) Answer {
	b.w.T.Helper()
	return b.Do(http.MethodPost, "/ui/sign-in", url.Values{"key": {key}, "secret": {key[:1] + "-secret"}}.Encode())
}

// SignedIn returns a browser with a session of the key.
func (w *World) SignedIn(key string) *Browser {
	w.T.Helper()
	b := w.Browser()
	if a := b.SignIn(key); a.Status != http.StatusSeeOther {
		w.T.Fatalf("sign in as %s: got %d %s", key, a.Status, a.Body)
	}
	return b
}

// Shows checks that an answer is a page with the status and all of the texts.
func (w *World) Shows(a Answer, status int, texts ...string) {
	w.T.Helper()
	if a.Status != status || !strings.HasPrefix(a.Header.Get("Content-Type"), "text/html") {
		w.T.Errorf("got %d %s, want a page with %d", a.Status, a.Header.Get("Content-Type"), status)
	}
	for _, text := range texts {
		if !strings.Contains(string(a.Body), text) {
			_, main, _ := strings.Cut(string(a.Body), "<main")
			w.T.Errorf("the page lacks %q:\n%s", text, main)
		}
	}
}

// CookiesFor returns the cookies that the browser would send to a path.
func (b *Browser) CookiesFor(path string) []*http.Cookie {
	b.w.T.Helper()
	u, err := url.Parse(b.w.URL + path)
	if err != nil {
		b.w.T.Fatal(err)
	}
	return b.client.Jar.Cookies(u)
}

// Download begins to fetch a file, and returns its content, which can be read until the test ends.
func (b *Browser) Download(path string) io.Reader {
	b.w.T.Helper()
	resp, err := b.client.Get(b.w.URL + path)
	if err != nil {
		b.w.T.Fatal(err)
	}
	b.w.T.Cleanup(func() { resp.Body.Close() })
	if !strings.HasPrefix(resp.Header.Get("Content-Disposition"), "attachment") {
		b.w.T.Fatalf("%s: got %s, want a file", path, resp.Status)
	}
	return resp.Body
}
