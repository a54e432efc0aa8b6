package api

import (
	"context"

	"ecs/control/api/route"
	"ecs/internal/access"
)

// InProgress returns how many authenticated requests a node serves.
func InProgress(h *Handler) int {
	h.active.mu.Lock()
	defer h.active.mu.Unlock()
	return len(h.active.all)
}

// OwnRoutes returns the routes that openapi.yaml describes.
func OwnRoutes(h *Handler) []route.Route { return h.routers[len(h.routers)-1].Routes }

// Protocols returns all protocols in the order in which they are asked whether they own a request.
func Protocols(h *Handler) (all []route.Protocol) {
	for _, r := range h.routers {
		all = append(all, r.Protocol)
	}
	return all
}

// AddActive adds a request in progress, as the middleware does.
func AddActive(ctx context.Context, h *Handler, who access.Principal) (context.Context, func()) {
	return h.active.add(ctx, who)
}

// The external tests need these limits.
const (
	AuthenticateWithin    = authenticateWithin
	MaxDiscardsPerAddress = maxDiscardsPerAddress
	MaxUnauthenticated    = maxUnauthenticated
	MaxUnread             = maxUnread
	StreamWindow          = streamWindow
)

// ReplaceRoutes replaces the routes that OwnRoutes returns. Call it before the first request.
func ReplaceRoutes(h *Handler, routes []route.Route) {
	own := &h.routers[len(h.routers)-1]
	p := (*own).Protocol
	p.Routes = routes
	*own = newRouter(p)
}
