//go:build engine || full

package integration

import (
	"net/http"
	"testing"
)

func (c *cluster) drain(t *testing.T, id string, on bool) {
	t.Helper()
	verb := "drain"
	if !on {
		verb = "undrain"
	}
	if status, _, body := c.Call(1, http.MethodPost, "/v2/nodes/"+id+"/"+verb, nil); status != http.StatusOK {
		t.Errorf("%s %s: got %d %s", verb, id, status, body)
	}
}

func TestNodesPSAgreesWithTheHost(t *testing.T) { sharedCluster(t).CheckPS(t) }
