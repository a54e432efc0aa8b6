package api

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"ecs/control/api/limit"
	"ecs/proto/api"
)

// Logs searches the recent log lines of all nodes.
type Logs interface {
	// Logs collects the lines with one correlation id from every node. Nodes that do not
	// answer in time are listed in the result.
	Logs(ctx context.Context, search LogSearch) LogsFound
}

// LogSearch is a query for log lines.
type LogSearch struct {
	CID   string
	Owner string // only lines of this API key; empty: of all keys
	Lines int    // return at most this many, the newest
}

// LogsFound is the result of a search for log lines.
type LogsFound struct {
	Lines  [][]byte // JSON objects, oldest first
	Cut    bool     // older lines were left out
	Asked  int      // number of nodes that were asked
	Silent []Silent // nodes that did not answer
}

// Silent is a node that returned no lines, and the reason.
type Silent struct{ Node, Role, Detail string }

// logHandler serves /v2/logs.
type logHandler struct {
	logs    Logs
	callers *limit.Callers
}

// search serves GET /v2/logs: log lines of the caller's own requests from all nodes, and of
// everybody's requests for an operator.
func (h *logHandler) search(w http.ResponseWriter, r *http.Request) error {
	q, err := query(r, []string{"cid", "limit"})
	if err != nil {
		return err
	}
	search := LogSearch{CID: q.Get("cid"), Owner: exchangeOf(r).owner}
	if !validCID(search.CID) {
		return badParameter("cid", "must be a correlation id: 1 to 64 letters, digits, '.', '_' and '-'")
	}
	if search.Lines, err = limitOf(q, api.DefaultLogLines, api.MaxLogLines); err != nil {
		return err
	}
	if isOperator(r) {
		search.Owner = "" // of all keys
	}
	end, err := h.callers.Search(exchangeOf(r).principal, time.Now())
	if err != nil {
		return err
	}
	defer end()
	found := h.logs.Logs(r.Context(), search)
	list := api.LogList{CID: search.CID, Lines: make([]json.RawMessage, 0, len(found.Lines)), Truncated: found.Cut,
		Asked: found.Asked, Silent: make([]api.SilentNode, 0, len(found.Silent))}
	for _, line := range found.Lines {
		list.Lines = append(list.Lines, line)
	}
	for _, n := range found.Silent {
		list.Silent = append(list.Silent, api.SilentNode{Node: n.Node, Role: n.Role, Detail: n.Detail})
	}
	return writeJSON(w, http.StatusOK, list)
}
