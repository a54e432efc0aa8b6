package connect

import (
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7/pkg/signer"
)

// fallbackHost is where the library sends the requests for a region that is not in its own list, even if
// the endpoint names that region.
const fallbackHost = "s3.dualstack." + usualRegion + ".amazonaws.com"

// separateDomains has the domains of Amazon's separate clouds, by the beginning of their regions' names.
var separateDomains = map[string]string{
	"cn-":      "amazonaws.com.cn",
	"eusc-":    "amazonaws.eu",
	"eu-isoe-": "cloud.adc-e.uk",
	"us-iso-":  "c2s.ic.gov",
	"us-isob-": "sc2s.sgov.gov",
	"us-isof-": "csp.hci.ic.gov",
}

func hostOfRegion(region string) string {
	for prefix, domain := range separateDomains {
		if strings.HasPrefix(region, prefix) {
			return "s3." + region + "." + domain
		}
	}
	return "s3.dualstack." + region + ".amazonaws.com"
}

// toRegion is a transport that sends requests for fallbackHost to the bucket's region instead.
type toRegion struct {
	of   *s3
	next http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (t toRegion) RoundTrip(q *http.Request) (*http.Response, error) {
	bucket, fallback := strings.CutSuffix(q.URL.Host, fallbackHost)
	if !fallback || t.of.region == usualRegion {
		return t.next.RoundTrip(q)
	}
	q = q.Clone(q.Context())
	q.URL.Host = bucket + hostOfRegion(t.of.region)
	q.Host = q.URL.Host
	keys := t.of.keys.last.Load().value // the signature covers the host
	return t.next.RoundTrip(signer.SignV4(*q, keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken, t.of.region))
}
