package simulation

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// PostE2B makes a call of E2B's API, and returns the status and the body of the response. request may be empty.
func (cl *Client) PostE2B(ctx context.Context, node *Control, path, request string) (int, string, error) {
	url := fmt.Sprintf("http://%s:%d%s", node.host.Name(), httpPort, path)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(request))
	if err != nil {
		return 0, "", err
	}
	req.Header.Set("X-Api-Key", fmt.Sprintf("e2b_%x", cl.User+":secret"))
	resp, err := cl.http.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(body), err
}
