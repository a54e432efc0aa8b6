package dashboard

import (
	"net/url"

	"ecs/internal/access"
	"ecs/proto/api"
)

func secretsPage(t *request) error {
	q := make(url.Values)
	if t.r.Caller.Role == access.Admin { // unlike tasks and images, the secrets of others are hidden from operators
		q.Set("owner", allOwners)
	}
	var list api.SecretList
	if err := t.v.Ask("/v2/secrets?"+q.Encode(), &list); err != nil {
		return err
	}
	return t.renderLive("secrets", page{Title: "Secrets", Nav: "secrets", Data: list})
}
