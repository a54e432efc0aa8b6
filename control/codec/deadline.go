package codec

import (
	"time"

	"ecs/control/codec/strictjson"
	"ecs/internal/task"
)

// ParseDeadline parses the body of POST /v2/tasks/{id}/deadline, and returns the time until the new deadline.
func ParseDeadline(body []byte) (in time.Duration, err error) {
	err = strictjson.Parse(body, func(o *strictjson.Fields) {
		if v := o.Member("in"); v == nil || v.Kind == strictjson.Null {
			o.Faults.Add(o.At("in"), "", `is missing; it is the time from now until the new deadline, such as "10m"`)
		}
		in = o.Duration("in", time.Millisecond, task.MaxTimeout)
	})
	return in, err
}
