//go:build engine || full

package integration

import (
	"encoding/json"
	"net/http"
	"testing"

	"ecs/proto/api"
)

func (c *cluster) nodes(t *testing.T) []api.Node {
	t.Helper()
	status, _, body := c.get(0, "/v2/nodes")
	var list api.NodeList
	if err := json.Unmarshal(body, &list); status != http.StatusOK || err != nil {
		t.Fatalf("nodes: got %d %s", status, body)
	}
	return list.Nodes
}

func (c *cluster) drain(t *testing.T, id string, on bool) {
	t.Helper()
	verb := "drain"
	if !on {
		verb = "undrain"
	}
	if status, _, body := c.call(1, http.MethodPost, "/v2/nodes/"+id+"/"+verb, nil); status != http.StatusOK {
		t.Errorf("%s %s: got %d %s", verb, id, status, body)
	}
}
