package e2b_test

import (
	"context"
	"testing"

	"ecs/control/relay"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/test/fake/apitest"
)

type halfACore struct{}

func (halfACore) Measure(context.Context, *task.Task) (*relay.Use, error) {
	return &relay.Use{MilliCPU: 500}, nil
}

func TestOnlyItsOwnerGetsTheMetricsOfASandbox(t *testing.T) {
	w := apitest.NewE2BWorldWith(t, func(c *apitest.Config) { c.Meter = halfACore{} }, access.Key{ID: "ann"}, access.Key{ID: "bob"})
	box, _ := w.Create("ann", `{}`)
	path, ann := "/sandboxes/"+string(box.ID)+"/metrics", apitest.E2BKey("ann")
	w.Want(200, `"cpuCount":2,"cpuUsedPct":25,`, "GET", path, "", ann...)
	w.Want(200, "[]", "GET", path+"?start=99999999999", "", ann...)
	w.Want(400, "seconds since 1970", "GET", path+"?end=soon", "", ann...)
	w.Want(404, "was not found", "GET", path, "", apitest.E2BKey("bob")...)
}
