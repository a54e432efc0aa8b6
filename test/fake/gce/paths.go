package gce

import (
	"slices"
	"strings"
)

// linkBase starts the URLs of resources in answers, whichever host the client asked.
const linkBase = "https://www.googleapis.com/compute/v1/"

// link returns the URL of a resource.
func link(path string) string { return linkBase + path }

// cutPlace splits the path of a resource, or of an image's family, into its place
// (projects/P/global, projects/P/zones/Z or projects/P/regions/R), its collection and its
// name. All are "" if it is no such path.
func cutPlace(path string) (place, collection, name string) {
	parts := strings.Split(path, "/")
	if len(parts) < 5 || parts[0] != "projects" {
		return "", "", ""
	}
	length := 4 // of the place
	if parts[2] == "global" {
		length = 3
	} else if parts[2] != "zones" && parts[2] != "regions" {
		return "", "", ""
	}
	rest := parts[length:]
	if len(rest) == 3 && rest[1] == "family" {
		rest = []string{rest[0], "family/" + rest[2]}
	}
	if len(rest) != 2 || slices.Contains(parts, "") {
		return "", "", ""
	}
	return strings.Join(parts[:length], "/"), rest[0], rest[1]
}

// projectOf returns the project of a path that starts with projects/, or "".
func projectOf(path string) string {
	rest, is := strings.CutPrefix(path, "projects/")
	if !is {
		return ""
	}
	project, _, _ := strings.Cut(rest, "/")
	return project
}

// addPlace sets the zone or region of a resource or an operation.
func addPlace(body map[string]any, place string) {
	switch parts := strings.Split(place, "/"); parts[2] {
	case "zones":
		body["zone"] = link(place)
	case "regions":
		body["region"] = link(place)
	}
}

// reference returns the path of the resource that a URL names, or "" if the text is not such
// a URL. URLs can be full or partial: "projects/P/global/networks/N", "global/networks/N".
func (s *Server) reference(text string) string {
	if _, after, is := strings.Cut(text, "/compute/v1/"); is && strings.Contains(text, "://") {
		text = after
	}
	switch first, _, _ := strings.Cut(text, "/"); first {
	case "global", "zones", "regions":
		text = "projects/" + s.config.Project + "/" + text
	}
	if _, collection, _ := cutPlace(text); collection == "" {
		return ""
	}
	return text
}

// name returns the last part of a URL or path.
func name(url string) string { return url[strings.LastIndexByte(url, '/')+1:] }

// region returns the region of a zone: europe-west1-b is in europe-west1.
func region(zone string) string {
	if i := strings.LastIndexByte(zone, '-'); i > 0 {
		return zone[:i]
	}
	return zone
}
