package location

import (
	"strings"
	"testing"
)

var canonical = map[string]string{
	"gs://bucket":                    "gs://bucket",
	" GS://my_bucket/a/b/\r\n":       "gs://my_bucket/a/b",
	"s3://bucket/":                   "s3://bucket",
	"s3://bucket/my results/a%40b":   "s3://bucket/my%20results/a%40b",
	"file:///mnt/ecs/":               "file:///mnt/ecs",
	"file://localhost/mnt//a/../b@c": "file:///mnt/b@c",
	"file:/mnt/a%3Fb":                "file:///mnt/a%3Fb",

	"s3://bucket/p?region=auto&endpoint=https%3A%2F%2Fhost%2F": "s3://bucket/p?endpoint=https://host&region=auto",
	"gs://bucket?endpoint=http://[::1]:4443/storage/v1/":       "gs://bucket?endpoint=http://[::1]:4443",
}

// refused has a part of the error for each URL.
var refused = map[string]string{
	"":                             "want gs://",
	"bucket":                       "want gs://",
	"gcs://bucket":                 "want gs://",
	"/mnt/ecs":                     "needs file://",
	"https://host/bucket":          "s3://BUCKET?endpoint=",
	"file://mnt/ecs":               "three slashes",
	"file:ecs":                     "three slashes",
	"file:///":                     "of its own",
	"file:///a?region=x":           "no option",
	"file:///a#b":                  "%23",
	"file:///100%":                 "%25",
	"file:///a%00":                 "control characters",
	"s3://":                        "bucket is missing",
	"s3:/bucket":                   "bucket is missing",
	"s3://Bucket":                  "lower-case",
	"s3://host:9000/bucket":        "not that of a server",
	"s3://b.s3.amazonaws.com":      "not that of a server",
	"s3://bucket/a/../b":           `".."`,
	"s3://bucket/a//b":             "two slashes",
	"s3://bucket/a&region=x":       "question mark",
	"gs://bucket?region=x":         "no option",
	"s3://bucket?region=":          "such as eu-west-1",
	"s3://bucket?region=a;b=c":     "want options",
	"s3://bucket?region=a&region=": "twice",

	"s3://bucket/" + strings.Repeat("a", 513):   "at most 512",
	"s3://bucket?endpoint=host:9000":            "http://HOST:PORT",
	"s3://bucket?endpoint=http://host:99999":    "65535",
	"s3://bucket?endpoint=http://host/bucket":   "not have a path",
	"s3://bucket?endpoint=http://host?region=x": "with &",

	"s3://id:hidden@bucket":                          "object_store_credentials",
	"s3://id:hidden/more@bucket":                     "object_store_credentials",
	"https://id:hidden@host/bucket":                  "object_store_credentials",
	"file://id:hidden@host/a":                        "object_store_credentials",
	"s3://bucket?endpoint=http://id:hidden%40host":   "object_store_credentials",
	"s3://bucket?access_key_id=id&secret_key=hidden": "object_store_credentials",
	"s3://id:hidden/bucket":                          "want gs://",
}

func TestURLsHaveOneCanonicalForm(t *testing.T) {
	for text, want := range canonical {
		if got, err := Parse(text); err != nil || got.String() != want {
			t.Errorf("%q: got %s, %v; want %s", text, got, err, want)
		}
	}
}

func TestBadURLsAreExplainedAndNotRepeated(t *testing.T) {
	for text, want := range refused {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%q: got %v; want an error with %q", text, err, want)
		}
	}
}

func TestTheEnvironmentAddsOnlyWhatTheURLLacks(t *testing.T) {
	env := map[string]string{"AWS_ENDPOINT_URL": "http://any", "AWS_ENDPOINT_URL_S3": "http://s3:9000/",
		"AWS_DEFAULT_REGION": "eu-west-1", "STORAGE_EMULATOR_HOST": "localhost:4443"}
	getenv := func(name string) string { return env[name] }
	for text, want := range map[string]string{
		"s3://bucket": "s3://bucket?endpoint=http://s3:9000&region=eu-west-1",
		"gs://bucket": "gs://bucket?endpoint=http://localhost:4443",
		"file:///dir": "file:///dir",
		"s3://bucket?endpoint=https://own&region=r": "s3://bucket?endpoint=https://own&region=r",
	} {
		if got, err := Resolve(text, getenv); err != nil || got.String() != want {
			t.Errorf("%q: got %s, %v; want %s", text, got, err, want)
		}
	}
	env["AWS_ENDPOINT_URL_S3"] = "s3:9000"
	if _, err := Resolve("s3://bucket", getenv); err == nil || !strings.Contains(err.Error(), "AWS_ENDPOINT_URL_S3") {
		t.Errorf("got %v, want an error that names the variable", err)
	}
}

func FuzzParse(f *testing.F) {
	for _, texts := range []map[string]string{canonical, refused} {
		for text := range texts {
			f.Add(text)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		l, err := Parse(text)
		if err != nil {
			return
		}
		if again, err := Parse(l.String()); err != nil || again != l {
			t.Errorf("%#v is written as %s, which is read as %#v, %v", l, l, again, err)
		}
	})
}
