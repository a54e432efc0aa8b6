package wire

import (
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// FromImagePin returns the message of a pin, or nil for the zero value.
func FromImagePin(p task.ImagePin) *ecsv1.ImagePin {
	if p.IsZero() {
		return nil
	}
	return &ecsv1.ImagePin{Digest: p.Digest, LocalId: p.LocalID}
}

// ToImagePin is the inverse of FromImagePin.
func ToImagePin(m *ecsv1.ImagePin) task.ImagePin {
	return task.ImagePin{Digest: m.GetDigest(), LocalID: m.GetLocalId()}
}
