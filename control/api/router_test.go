package api

import (
	"fmt"
	"strings"
	"testing"

	"ecs/control/api/route"
)

func TestARouteWithoutARoleIsNeverServed(t *testing.T) {
	defer func() {
		if got := fmt.Sprint(recover()); !strings.Contains(got, "GET /v2/later has no role") {
			t.Errorf("got %s, want a panic that names the route", got)
		}
	}()
	newRouter(route.Protocol{Routes: []route.Route{{Method: "GET", Path: "/v2/later"}}})
}
