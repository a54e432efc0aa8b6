package connect

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/minio/minio-go/v7/pkg/signer"

	"ecs/internal/objectstore/location"
)

// recorder is a transport that sends nothing.
type recorder struct{ last *http.Request }

func (r *recorder) RoundTrip(q *http.Request) (*http.Response, error) {
	r.last = q
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody, Request: q}, nil
}

func TestRequestsGoToTheNamedRegion(t *testing.T) {
	keys := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(keys, []byte("[default]\naws_access_key_id = ID\naws_secret_access_key = secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for url, want := range map[string]string{
		"s3://res":                       "res.s3.dualstack.us-east-1.amazonaws.com/o",
		"s3://res?region=eu-west-1":      "res.s3.dualstack.eu-west-1.amazonaws.com/o",
		"s3://res?region=sa-west-9":      "res.s3.dualstack.sa-west-9.amazonaws.com/o",
		"s3://r.s?region=sa-west-9":      "s3.dualstack.sa-west-9.amazonaws.com/r.s/o",
		"s3://res?region=cn-south-9":     "res.s3.cn-south-9.amazonaws.com.cn/o",
		"s3://res?region=eusc-de-east-1": "res.s3.eusc-de-east-1.amazonaws.eu/o",

		"s3://res?endpoint=https://s3.sa-west-9.amazonaws.com":  "res.s3.dualstack.sa-west-9.amazonaws.com/o",
		"s3://res?endpoint=https://s3.example&region=sa-west-9": "s3.example/res/o",
	} {
		synctest.Test(t, func(t *testing.T) { // a signature depends on the time
			at, err := location.Parse(url)
			if err != nil {
				t.Fatal(err)
			}
			var sent recorder
			s, err := openS3(at, keys, &sent)
			if err == nil {
				err = s.Create(t.Context(), "o", []byte("x"))
			}
			if err != nil {
				t.Fatal(err)
			}
			q := sent.last
			if got := q.URL.Host + q.URL.Path; got != want || q.Host != q.URL.Host {
				t.Errorf("%s: got a request to %s with the host %s, want %s", url, got, q.Host, want)
			}
			signed := signer.SignV4(*q.Clone(t.Context()), "ID", "secret", "", s.region)
			if q.Header.Get("Authorization") != signed.Header.Get("Authorization") {
				t.Errorf("%s: the signature is not that of the request", url)
			}
		})
	}
}
