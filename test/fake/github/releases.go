package github

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Release is a draft or a published release.
type Release struct {
	ID         int      `json:"id"`
	Tag        string   `json:"tag_name"`
	Name       string   `json:"name"`
	Body       string   `json:"body,omitempty"`
	Draft      bool     `json:"draft"`
	Prerelease bool     `json:"prerelease"`
	URL        string   `json:"html_url"`
	UploadURL  string   `json:"upload_url"`
	Assets     []*Asset `json:"assets"`
}

// Asset is a file of a release.
type Asset struct {
	ID      int    `json:"id"`
	Name    string `json:"name"`
	Content []byte `json:"-"`
}

// change is the body of a request that creates or updates a release.
type change struct {
	Tag        string  `json:"tag_name"`
	Name       string  `json:"name"`
	Body       string  `json:"body"`
	Draft      *bool   `json:"draft"`
	MakeLatest *string `json:"make_latest"`
}

func (s *Server) newID() int {
	s.lastID++
	return s.lastID
}

func (s *Server) onRelease(handle func(http.ResponseWriter, *http.Request, *Release)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		for _, release := range s.state.Releases {
			if strconv.Itoa(release.ID) == r.PathValue("id") {
				handle(w, r, release)
				return
			}
		}
		fail(w, http.StatusNotFound, "Not Found")
	}
}

func (s *Server) onAsset(handle func(http.ResponseWriter, *http.Request, *Release, *Asset)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		for _, release := range s.state.Releases {
			for _, asset := range release.Assets {
				if strconv.Itoa(asset.ID) == r.PathValue("id") {
					handle(w, r, release, asset)
					return
				}
			}
		}
		fail(w, http.StatusNotFound, "Not Found")
	}
}

func (s *Server) createRelease(w http.ResponseWriter, r *http.Request) {
	release := &Release{ID: s.newID()}
	release.UploadURL = fmt.Sprintf("http://%s/releases/%d/assets{?name,label}", uploads, release.ID)
	if problem := s.apply(r, release); problem != "" {
		fail(w, http.StatusUnprocessableEntity, problem)
		return
	}
	s.state.Releases = append(s.state.Releases, release)
	respond(w, http.StatusCreated, release)
}

func (s *Server) updateRelease(w http.ResponseWriter, r *http.Request, release *Release) {
	if problem := s.apply(r, release); problem != "" {
		fail(w, http.StatusUnprocessableEntity, problem)
		return
	}
	respond(w, http.StatusOK, release)
}

// apply changes a release as a request says, or returns why it is invalid.
func (s *Server) apply(r *http.Request, release *Release) (problem string) {
	c := change{Draft: new(release.Draft), MakeLatest: new("true")}
	if err := json.NewDecoder(r.Body).Decode(&c); err != nil {
		return err.Error()
	}
	if utf8.RuneCountInString(c.Body) > 125_000 {
		return "body is too long"
	}
	// The documentation does not say that a draft loses a tag that is not repeated, but users have reported it.
	tag := cmp.Or(c.Tag, "untagged-"+strconv.Itoa(release.ID))
	taken := func(other *Release) bool { return other != release && other.Tag == tag && !other.Draft }
	if !*c.Draft && slices.ContainsFunc(s.state.Releases, taken) {
		return "tag_name already_exists"
	}
	release.Tag, release.Draft, release.URL = tag, *c.Draft, Home+"/releases/tag/"+tag
	release.Name, release.Body = cmp.Or(c.Name, release.Name), cmp.Or(c.Body, release.Body)
	if !release.Draft && *c.MakeLatest == "true" {
		s.state.Latest = tag
	}
	return ""
}

func (s *Server) deleteRelease(w http.ResponseWriter, _ *http.Request, release *Release) {
	s.state.Releases = slices.DeleteFunc(s.state.Releases, func(other *Release) bool { return other == release })
	w.WriteHeader(http.StatusNoContent)
}

// special are the characters that GitHub replaces in the name of an asset.
var special = regexp.MustCompile(`[^A-Za-z0-9._+@-]+`)

func (s *Server) uploadAsset(w http.ResponseWriter, r *http.Request, release *Release) {
	name := strings.Trim(special.ReplaceAllString(r.URL.Query().Get("name"), "."), ".")
	content, err := io.ReadAll(r.Body)
	switch {
	case err != nil || r.ContentLength <= 0 || r.Header.Get("Content-Type") == "":
		fail(w, http.StatusBadRequest, "Bad Content-Length or Content-Type")
	case !release.Draft: // as in a repository with immutable releases
		fail(w, http.StatusUnprocessableEntity, "Cannot upload assets to an immutable release")
	case slices.ContainsFunc(release.Assets, func(a *Asset) bool { return a.Name == name }):
		fail(w, http.StatusUnprocessableEntity, "name already_exists")
	default:
		asset := &Asset{ID: s.newID(), Name: name, Content: content}
		release.Assets = append(release.Assets, asset)
		respond(w, http.StatusCreated, asset)
	}
}

func (s *Server) emptyLastAsset() {
	for _, release := range s.state.Releases {
		for _, asset := range release.Assets {
			if asset.ID == s.lastID {
				asset.Content = nil
			}
		}
	}
}

func listAssets(w http.ResponseWriter, r *http.Request, release *Release) {
	respondWithPage(w, r, release.Assets)
}

func getAsset(w http.ResponseWriter, r *http.Request, _ *Release, asset *Asset) {
	if r.Header.Get("Accept") != "application/octet-stream" {
		respond(w, http.StatusOK, asset)
		return
	}
	http.Redirect(w, r, fmt.Sprintf("http://%s/%d", storageHost, asset.ID), http.StatusFound)
}

func getContent(w http.ResponseWriter, _ *http.Request, _ *Release, asset *Asset) {
	w.Header().Set("Content-Type", "application/octet-stream")
	_, _ = w.Write(asset.Content) // the client reports a broken response
}

func deleteAsset(w http.ResponseWriter, _ *http.Request, release *Release, asset *Asset) {
	release.Assets = slices.DeleteFunc(release.Assets, func(other *Asset) bool { return other == asset })
	w.WriteHeader(http.StatusNoContent)
}
