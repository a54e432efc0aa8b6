// Package codec converts between the JSON of the HTTP API and the types of the rest of
// the program. The code that parses a field stands next to the code that renders it;
// spec.go has both for the fields of a task.
//
// The package keeps no state and reads nothing from the network. A function that parses a
// body returns a *task.Error that lists every fault, not only the first one.
package codec

import (
	"cmp"

	"ecs/internal/task"
	"ecs/proto/api"
)

// codes has the HTTP status and the texts of every error code.
var codes = func() map[api.Code]api.CodeInfo {
	table := make(map[api.Code]api.CodeInfo)
	for _, info := range api.Codes() {
		table[info.Code] = info
	}
	return table
}()

// CompleteProblem sets the fields of a problem that follow from its code, and keeps a status
// or title that is set already. retry reports whether the code invites the caller to try
// again. If p has neither a known code nor a status, it becomes an internal error and ok is false.
func CompleteProblem(p *api.Problem, cid string) (retry, ok bool) {
	info, known := codes[p.Code]
	if ok = known || p.Status != 0; !ok {
		info = codes[api.CodeInternal]
	}
	p.Status, p.Title = cmp.Or(p.Status, info.Status), cmp.Or(p.Title, info.Title)
	p.Type, p.CID = "/docs#"+string(p.Code), cid
	return info.Retry, ok
}

// NoSuchTask returns the error for a task that does not exist or belongs to another key.
func NoSuchTask() error {
	return &task.Error{Code: task.CodeNotFound, Message: "there is no such task"}
}

// NotReady returns the problem for a task that can't take a call or its files yet.
func NotReady(why string) error { return &api.Problem{Code: api.CodeNotReady, Detail: why} }
