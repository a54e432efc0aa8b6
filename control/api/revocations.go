package api

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"

	"ecs/control/codec/strictjson"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

type revoker interface {
	// Revoke makes all certificates of a node invalid, or the one with a serial number.
	Revoke(ctx context.Context, r access.Revoked) error
}

// revocationHandler serves /v2/revocations.
type revocationHandler struct {
	authority revoker
	cluster   clusterDescriber
	state     *stateView
	log       *slog.Logger
}

// list serves GET /v2/revocations.
func (h *revocationHandler) list(w http.ResponseWriter, r *http.Request) error {
	if err := h.state.sync(r.Context()); err != nil {
		return err
	}
	list := api.RevocationList{Revocations: []api.Revocation{}}
	for v := range h.state.Snapshot().Revoked() {
		list.Revocations = append(list.Revocations, renderRevocation(v))
	}
	return writeJSON(w, http.StatusOK, list)
}

// create serves POST /v2/revocations.
func (h *revocationHandler) create(w http.ResponseWriter, r *http.Request) error {
	body, err := readBody(w, r, maxAdmission)
	if err != nil {
		return err
	}
	v, force, err := parseRevocation(body)
	if err != nil {
		return err
	}
	asked := func() []slog.Attr {
		return []slog.Attr{slog.String("node", v.Node), slog.String("serial", v.Serial)}
	}
	exchangeOf(r).auditAttrs = asked()
	if err := h.resolveRevoked(r, &v, force); err != nil {
		return err
	}
	exchangeOf(r).auditAttrs = asked() // now with the id of the node
	v.RevokedBy = exchangeOf(r).principal.Key
	if err := h.authority.Revoke(r.Context(), v); err != nil {
		return err
	}
	h.log.InfoContext(r.Context(), "certificate revoked", "revoked", v.Node, "serial", v.Serial, "by", v.RevokedBy)
	sn := h.state.Snapshot()
	made := sn.RevokedNode(v.Node)
	if v.Serial != "" {
		made = sn.RevokedSerial(v.Serial)
	}
	if made == nil {
		return fmt.Errorf("the revocation of %s%s is missing from the replicated state after it was created", v.Node, v.Serial)
	}
	return writeJSON(w, http.StatusCreated, renderRevocation(made))
}

// resolveRevoked replaces a node's name by its id, because certificates contain ids. With
// force, it accepts an id that is unknown.
func (h *revocationHandler) resolveRevoked(r *http.Request, v *access.Revoked, force bool) error {
	if v.Node == "" {
		return nil
	}
	id, _, err := h.state.findMember(r, h.cluster.Info(r.Context()), v.Node)
	if err == nil {
		v.Node = id
		return nil
	}
	if !errors.Is(err, &task.Error{Code: task.CodeNotFound}) {
		return err
	}
	if force || h.wasAdmitted(v.Node) {
		return nil
	}
	return refusal(api.CodeNotFound, "there is no such node, so no certificate would be revoked; use an id or name from GET /v2/nodes or GET /v2/cluster, or set force and use the id in the certificate")
}

// wasAdmitted reports whether a node with this id joined with a token. It may never have
// connected since.
func (h *revocationHandler) wasAdmitted(id string) bool {
	for t := range h.state.Snapshot().Tokens() {
		if t.Node == id && !t.Withdrawn() {
			return true
		}
	}
	return false
}

// maxSerial is the maximum length of a serial number, in hexadecimal digits: RFC 5280
// allows 20 bytes.
const maxSerial = 40

// maxNodeName is the maximum length of the id or name of a node, in bytes.
const maxNodeName = 128

// parseSerial parses a serial number as different tools print it: with colons, in upper
// case or with leading zeros. It returns the form in which certificates are compared.
func parseSerial(text string) (string, bool) {
	digits := strings.ToLower(strings.ReplaceAll(text, ":", ""))
	if strings.Trim(digits, "0123456789abcdef") != "" {
		return "", false
	}
	digits = strings.TrimLeft(digits, "0")
	return digits, digits != "" && len(digits) <= maxSerial
}

// parseRevocation parses the body of POST /v2/revocations. It returns the node as the
// caller named it, by id or name.
func parseRevocation(body []byte) (v access.Revoked, force bool, err error) {
	err = strictjson.Parse(body, func(o *strictjson.Fields) {
		v = access.Revoked{Node: o.Text("node"), Serial: o.Text("serial")}
		force = o.Bool("force")
		switch {
		case (v.Node == "") == (v.Serial == ""):
			o.Faults.Add("", "", "must name either a node or a serial number")
		case v.Serial != "":
			var ok bool
			if v.Serial, ok = parseSerial(v.Serial); !ok {
				o.Faults.Add(o.At("serial"), "", "must be a serial number above 0 in at most %d hexadecimal digits", maxSerial)
			}
		case len(v.Node) > maxNodeName:
			o.Faults.Add(o.At("node"), "", "is longer than %d bytes", maxNodeName)
		}
	})
	return v, force, err
}

func renderRevocation(v *access.Revoked) api.Revocation {
	return api.Revocation{Node: v.Node, Serial: v.Serial, RevokedAt: v.RevokedAt, RevokedBy: v.RevokedBy}
}
