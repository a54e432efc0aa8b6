package api

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"slices"

	"github.com/julienschmidt/httprouter"

	"ecs/control/api/ports"
	"ecs/control/api/route"
	"ecs/control/codec/strictjson"
	"ecs/internal/access"
)

// ownProtocol returns the protocol of the API itself, which has HTTP Basic authentication and problem documents.
func ownProtocol(gate *route.Gate, env *route.Env, resources ...interface{ Routes() []route.Route }) route.Protocol {
	p := route.Protocol{Owns: func(*http.Request) bool { return true }, Refuse: env.Problems.Write,
		Unknown: route.Route{Name: route.Unrouted, Handle: route.NoSuchRoute, Query: route.AnyQuery}}
	for _, resource := range resources {
		p.Routes = append(p.Routes, resource.Routes()...)
	}
	acceptKeyNames(p.Routes, gate, env)
	p.Identify = func(r *route.Request) (access.Principal, error) {
		// On a path that needs no key, a request with the wrong method also gets its 405 without a key.
		isOpen := func(rt route.Route) bool { return rt.Role == route.Anybody && rt.Path == r.URL.Path }
		if r.Route.Role == route.Anybody || r.Allowed != "" && slices.ContainsFunc(p.Routes, isOpen) {
			return access.Principal{}, nil
		}
		if err := ports.RefuseTaskPages(r.Request, env.Policy().Ports.Domain); err != nil {
			return access.Principal{}, err
		}
		if key, secret, given := r.BasicAuth(); given {
			return gate.Check(r, key, secret)
		}
		return access.Principal{}, gate.Refuse(r, "the request has no credentials; send a key and its secret with HTTP Basic authentication")
	}
	return p
}

// router finds the routes of one protocol, and enforces their declarations.
type router struct {
	route.Protocol
	tree httprouter.Router
}

// lookup is the ResponseWriter that is passed to httprouter. The handlers registered there only store the matched route in
// the request, because the middleware needs the route's declaration before it admits the request.
type lookup struct {
	http.ResponseWriter
	request *route.Request
}

// newRouter returns a router that does not redirect similar paths, such as those with a trailing slash.
func newRouter(p route.Protocol) *router {
	noRoute := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.(lookup).request.Allowed = w.Header().Get("Allow")
		w.Header().Del("Allow")
	})
	t := &router{p, httprouter.Router{HandleMethodNotAllowed: true, NotFound: noRoute, MethodNotAllowed: noRoute}}
	for _, rt := range p.Routes {
		if rt.Role == "" {
			panic(fmt.Sprintf("the route %s %s has no role", rt.Method, rt.Path))
		}
		methods := []string{rt.Method}
		if rt.Method == route.AnyMethod {
			methods = []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"}
		} else if rt.Method == http.MethodGet && !rt.NoHead {
			methods = append(methods, http.MethodHead)
		}
		for _, method := range methods {
			t.tree.Handle(method, rt.Path, func(w http.ResponseWriter, r *http.Request, params httprouter.Params) {
				w.(lookup).request.Route = &rt
				for _, p := range params {
					r.SetPathValue(p.Key, p.Value)
				}
			})
		}
	}
	return t
}

// find sets the route of a request.
func (t *router) find(w http.ResponseWriter, r *route.Request) {
	r.Route = &t.Unknown
	t.tree.ServeHTTP(lookup{w, r}, r.Request)
}

// serve calls the handler of the request's route, and answers with its error.
func (t *router) serve(w http.ResponseWriter, r *route.Request) {
	r.Action = cmp.Or(r.Route.Name, r.Route.Path)
	err := t.check(r)
	if err == nil {
		err = r.Route.Handle(w, r)
	}
	if err != nil {
		if r.Caller.Key != "" && r.Route.Body.DrainedWhole {
			r.DrainUpload()
		} else if r.Route.Body.Drained {
			r.DrainBriefly(math.MaxInt64, route.DrainTimeout)
		}
		t.Refuse(w, r, err)
	}
}

// findAndServe serves a request that the dashboard makes for its visitor.
func (t *router) findAndServe(w http.ResponseWriter, r *route.Request) {
	t.find(w, r)
	t.serve(w, r)
}

// check refuses a role, a query parameter or a body that the request's route does not allow.
func (t *router) check(r *route.Request) error {
	rt := r.Route
	if rt.Role != "" && rt.Role != route.Anybody {
		if err := r.NeedRole(rt.Role); err != nil {
			return err
		}
	}
	if err := r.ParseQuery(); err != nil || rt.Body.Bytes > 0 || rt.Method == http.MethodGet || rt == &t.Unknown {
		return err
	}
	body, err := r.ReadBody()
	if err != nil || len(body) == 0 {
		return err
	}
	return strictjson.Parse(body, func(*strictjson.Fields) {})
}
