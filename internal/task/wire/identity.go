package wire

import (
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

func fromIdentity(id task.Identity) *ecsv1.Identity {
	return &ecsv1.Identity{
		Name:        id.Name,
		Audience:    id.Audience,
		HasDefault:  id.HasDefault,
		TokenUrl:    id.TokenURL,
		HeadersOnly: id.HeadersOnly,
	}
}

func toIdentity(m *ecsv1.Identity) task.Identity {
	return task.Identity{
		Name:        m.GetName(),
		Audience:    m.GetAudience(),
		HasDefault:  m.GetHasDefault(),
		TokenURL:    m.GetTokenUrl(),
		HeadersOnly: m.GetHeadersOnly(),
	}
}
