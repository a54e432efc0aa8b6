package intake

import (
	"fmt"
	"testing"

	"ecs/control/codec"
	"ecs/internal/access"
	"ecs/internal/task"
)

func TestAPresetIsLoweredToTheCeilings(t *testing.T) {
	c := &access.Ceilings{Networks: []string{"none"}, Capabilities: []string{"CHOWN"}}
	s := task.Spec{Image: "a:1", DefaultCaps: true}
	fitDefaults(&s, true, *c)
	if s = s.WithDefaults(task.V1, true); s.Network != task.NetworkNone || s.DefaultCaps || fmt.Sprint(s.CapAdd) != "[CHOWN]" {
		t.Errorf("got %+v", s)
	}
	if err := permit(codec.Registries{}, c, &task.Task{Owner: "ann", Spec: s}); err != nil {
		t.Errorf("got %v, want it permitted", err)
	}
}
