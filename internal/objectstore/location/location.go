// Package location parses the URL of an object store. It needs no client library, so ecsctl can use it.
package location

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"ecs/internal/lazy"
)

// The kinds of store, as the schemes of their URLs.
const (
	GCS  = "gs"
	S3   = "s3"
	File = "file"
)

// maxPrefix leaves room for the rest of an object's name, which may have 1,024 bytes.
const maxPrefix = 512

// Location says where an object store is.
type Location struct {
	Scheme   string
	Bucket   string // empty for File
	Path     string // the directory for File; otherwise the prefix of all names, without slashes at its ends
	Endpoint string // such as http://host:port; empty: the servers of Amazon or Google
	Region   string // only for S3; may be empty
}

var (
	bucketName = lazy.Regexp(`^[a-z0-9][a-z0-9._-]{1,220}[a-z0-9]$`)
	regionName = lazy.Regexp(`^[A-Za-z0-9_-]{1,64}$`)
	hostName   = lazy.Regexp(`^([A-Za-z0-9_]([A-Za-z0-9._-]*[A-Za-z0-9.])?|\[[0-9A-Fa-f:.]+\])(:[0-9]+)?$`)
	secretName = lazy.Regexp(`(?i)key|secret|token|password|credential|signature`)

	errForm        = errors.New("want gs://BUCKET/PREFIX, s3://BUCKET/PREFIX or file:///DIRECTORY, where the prefix is optional")
	errCredentials = errors.New("the URL must not contain credentials, because it is logged and shown to callers. " +
		"Put them into a file, and name that in the setting object_store_credentials")
)

// Parse reads the URL of a store. Its errors do not repeat the URL, which could contain a secret.
func Parse(text string) (Location, error) {
	text = strings.TrimSpace(text)
	scheme, _, _ := strings.Cut(strings.ToLower(text), ":")
	switch {
	case scheme != File && strings.HasPrefix(text, "/"):
		return Location{}, errors.New("a directory needs file:// before its path, as in file:///mnt/shared/ecs")
	case scheme != File && strings.Contains(text, "@"):
		return Location{}, errCredentials
	case scheme == "http" || scheme == "https":
		return Location{}, errors.New("name the bucket first and its server after it, as in s3://BUCKET?endpoint=https://HOST:PORT")
	case scheme != GCS && scheme != S3 && scheme != File:
		return Location{}, errForm
	case strings.Contains(text, "#"):
		return Location{}, errors.New("the URL must not contain #. Write %23 if it is part of a name")
	}
	u, err := url.Parse(text)
	switch {
	case errors.As(err, new(url.EscapeError)):
		return Location{}, errors.New("the URL has a % that is not a valid escape. Write %25 if it is part of a name")
	case err != nil:
		return Location{}, errForm
	case u.User != nil:
		return Location{}, errCredentials
	case !utf8.ValidString(u.Path) || strings.ContainsFunc(u.Path, unicode.IsControl):
		return Location{}, errors.New("the path must be UTF-8 without control characters")
	}
	l := Location{Scheme: scheme}
	if scheme == File {
		err = l.setDirectory(u)
	} else {
		err = l.setBucket(u)
	}
	if err = cmp.Or(err, l.setOptions(u.RawQuery)); err != nil {
		return Location{}, err
	}
	return l, nil
}

func (l *Location) setDirectory(u *url.URL) error {
	if u.Host != "" && u.Host != "localhost" || !path.IsAbs(u.Path) {
		return errors.New("want three slashes and an absolute path, as in file:///mnt/shared/ecs")
	}
	if l.Path = path.Clean(u.Path); l.Path == "/" {
		return errors.New("the store needs a directory of its own, as in file:///mnt/shared/ecs")
	}
	return nil
}

func (l *Location) setBucket(u *url.URL) error {
	l.Bucket, l.Path = u.Host, strings.Trim(u.Path, "/")
	switch {
	case l.Bucket == "":
		return fmt.Errorf("the bucket is missing: want %s://BUCKET or %[1]s://BUCKET/PREFIX", l.Scheme)
	case strings.Contains(l.Bucket, ":"), strings.HasSuffix(l.Bucket, ".amazonaws.com"), strings.HasSuffix(l.Bucket, ".googleapis.com"):
		return fmt.Errorf("want the name of a bucket after %s://, not that of a server. Name a server of your own as in %[1]s://BUCKET?endpoint=http://HOST:PORT", l.Scheme)
	case !bucketName().MatchString(l.Bucket) || strings.Contains(l.Bucket, "..") || l.Scheme == S3 && len(l.Bucket) > 63:
		return errors.New("the name of a bucket has 3 to 63 lower-case letters, digits, dots, hyphens and underscores, and begins and ends with a letter or digit")
	case len(l.Path) > maxPrefix:
		return fmt.Errorf("the prefix may have at most %d bytes", maxPrefix)
	case l.Path != "" && path.Clean("/"+l.Path) != "/"+l.Path:
		return errors.New(`the prefix must not contain two slashes in a row, or the elements "." and ".."`)
	case strings.Contains(l.Path, "endpoint=") || strings.Contains(l.Path, "region="):
		return errors.New("options need a question mark before them, as in s3://BUCKET/PREFIX?region=eu-west-1")
	}
	return nil
}

func (l *Location) setOptions(query string) error {
	options, err := url.ParseQuery(query)
	if err != nil {
		return errors.New("want options as in ?endpoint=http://HOST:PORT&region=REGION")
	}
	for _, name := range slices.Sorted(maps.Keys(options)) {
		switch value := options.Get(name); {
		case secretName().MatchString(name):
			err = errCredentials
		case len(options[name]) > 1:
			err = fmt.Errorf("the option %.20q is given twice", name)
		case name == "endpoint" && l.Scheme != File:
			l.Endpoint, err = parseEndpoint(value)
		case name == "region" && l.Scheme == S3:
			l.Region, err = parseRegion(value)
		default:
			err = fmt.Errorf("there is no option %.20q: s3:// takes endpoint and region, gs:// takes endpoint, and file:// takes none", name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func parseEndpoint(text string) (string, error) {
	if strings.Contains(text, "@") {
		return "", errCredentials
	}
	if strings.Contains(text, "?") {
		return "", errors.New("the endpoint must not contain a question mark. Separate options with &")
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || !hostName().MatchString(u.Host) {
		return "", errors.New("the endpoint must be like https://HOST or http://HOST:PORT")
	}
	if port, err := strconv.ParseUint(cmp.Or(u.Port(), "80"), 10, 16); err != nil || port == 0 {
		return "", errors.New("the port of the endpoint must be from 1 to 65535")
	}
	// The manuals of emulators of Cloud Storage give their address with the path of the API.
	if rest := strings.Trim(u.Path, "/"); rest != "" && rest != "storage/v1" || u.Fragment != "" {
		return "", errors.New("the endpoint must not have a path. The bucket and the prefix come before the question mark")
	}
	return u.Scheme + "://" + u.Host, nil
}

func parseRegion(text string) (string, error) {
	if !regionName().MatchString(text) {
		return "", errors.New("the region must be a name such as eu-west-1. Separate options with &")
	}
	return text, nil
}

// Resolve is Parse, but takes an endpoint or region that the URL lacks from the variables that the tools
// of Amazon and Google read. The result means the same on machines without these variables.
func Resolve(text string, getenv func(string) string) (Location, error) {
	l, err := Parse(text)
	fill := func(field *string, parse func(string) (string, error), variables ...string) {
		for _, name := range variables {
			if value := strings.TrimSpace(getenv(name)); err == nil && *field == "" && value != "" {
				if *field, err = parse(value); err != nil {
					err = fmt.Errorf("the environment variable %s: %w", name, err)
				}
			}
		}
	}
	switch l.Scheme {
	case S3:
		fill(&l.Endpoint, parseEndpoint, "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL")
		fill(&l.Region, parseRegion, "AWS_REGION", "AWS_DEFAULT_REGION")
	case GCS:
		fill(&l.Endpoint, func(host string) (string, error) {
			if !strings.Contains(host, "://") {
				host = "http://" + host
			}
			return parseEndpoint(host)
		}, "STORAGE_EMULATOR_HOST")
	}
	return l, err
}

// String returns the canonical URL, from which Parse makes the same Location.
func (l Location) String() string {
	u := url.URL{Scheme: l.Scheme, Host: l.Bucket, Path: l.Path}
	var options []string
	if l.Endpoint != "" {
		options = append(options, "endpoint="+l.Endpoint)
	}
	if l.Region != "" {
		options = append(options, "region="+l.Region)
	}
	u.RawQuery = strings.Join(options, "&")
	if l.Scheme == File {
		return u.String()
	}
	return strings.ReplaceAll(u.String(), "@", "%40") // Parse takes it for a sign of credentials
}
