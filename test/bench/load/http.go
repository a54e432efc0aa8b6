package main

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"

	"ecs/ops/devcluster"
)

// newTransport returns a transport that trusts a cluster and speaks HTTP/2, as the Go client does.
func newTransport(status *devcluster.Status) *http.Transport {
	return &http.Transport{TLSClientConfig: &tls.Config{RootCAs: status.Roots()}, ForceAttemptHTTP2: true}
}

// newHTTPClient returns a client with one connection to each control node. Without that limit, a burst of first requests would measure handshakes.
func newHTTPClient(status *devcluster.Status) *http.Client {
	transport := newTransport(status)
	transport.MaxConnsPerHost = 1
	return &http.Client{Transport: transport, Timeout: answerWithin}
}

func jsonHeader(key, secret string) http.Header {
	return http.Header{"Content-Type": {"application/json"}, "Authorization": {"Basic " + base64.StdEncoding.EncodeToString([]byte(key+":"+secret))}}
}

// post returns the response to a request, and its body. It fails for any other protocol than HTTP/2, which the results claim.
func post(ctx context.Context, client *http.Client, url string, header http.Header, body string) (*http.Response, []byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	req.Header = header
	resp, err := client.Do(req)
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	if resp.ProtoMajor != 2 {
		return nil, nil, fmt.Errorf("%s has answered with %s, want HTTP/2", url, resp.Proto)
	}
	text, err := io.ReadAll(resp.Body)
	return resp, text, err
}
