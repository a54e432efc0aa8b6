package internet_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"slices"
	"testing"

	"ecs/test/harness/internet"
)

func TestEachInternetRecordsItsOwnVisitors(t *testing.T) {
	for _, in := range []*internet.Internet{internet.New(t), internet.New(t)} {
		dialer := net.Dialer{Resolver: &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("udp", in.NameServer.String())
		}}}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(in.CA)
		client := http.Client{Transport: &http.Transport{DialContext: dialer.DialContext, TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
		answer, err := client.Get("https://www.other.test./page")
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(answer.Body)
		answer.Body.Close()
		got := slices.Concat(slices.Compact(in.Queries.Take()), in.Connections.Take(), in.Requests.Take(), []string{string(body)})
		want := []string{"www.other.test", in.OtherAddr.String() + ":443", "https://www.other.test./page", "hello from www.other.test.\n"}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
