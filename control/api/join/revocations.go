package join

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"

	"ecs/control/api/route"
	"ecs/control/codec/strictjson"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// listRevocations serves GET /v2/revocations.
func (h *Resource) listRevocations(w http.ResponseWriter, r *route.Request) error {
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	list := api.RevocationList{Revocations: []api.Revocation{}}
	for v := range h.State.Snapshot().Revoked() {
		list.Revocations = append(list.Revocations, renderRevocation(v))
	}
	return route.WriteJSON(w, http.StatusOK, list)
}

// revoke serves POST /v2/revocations.
func (h *Resource) revoke(w http.ResponseWriter, r *route.Request) error {
	body, err := r.ReadBody()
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
	r.Details = asked()
	if err := h.resolveRevoked(r, &v, force); err != nil {
		return err
	}
	r.Details = asked() // now with the id of the node
	v.RevokedBy = r.Caller.Key
	if err := h.Authority.Revoke(r.Context(), v); err != nil {
		return err
	}
	h.Log.InfoContext(r.Context(), "certificate revoked", "revoked", v.Node, "serial", v.Serial, "by", v.RevokedBy)
	sn := h.State.Snapshot()
	made := sn.RevokedNode(v.Node)
	if v.Serial != "" {
		made = sn.RevokedSerial(v.Serial)
	}
	if made == nil {
		return fmt.Errorf("the revocation of %s%s is missing from the replicated state after it was created", v.Node, v.Serial)
	}
	return route.WriteJSON(w, http.StatusCreated, renderRevocation(made))
}

// resolveRevoked replaces a node's name by its id, because certificates contain ids. With
// force, it accepts an id that is unknown.
func (h *Resource) resolveRevoked(r *route.Request, v *access.Revoked, force bool) error {
	if v.Node == "" {
		return nil
	}
	id, _, err := h.State.FindMember(r, h.Cluster.Info(), v.Node)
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
	return route.Refusal(api.CodeNotFound, "there is no such node, so no certificate would be revoked; use an id or name from GET /v2/nodes or GET /v2/cluster, or set force and use the id in the certificate")
}

// wasAdmitted reports whether a node with this id joined with a token. It may never have
// connected since.
func (h *Resource) wasAdmitted(id string) bool {
	for t := range h.State.Snapshot().Tokens() {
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
