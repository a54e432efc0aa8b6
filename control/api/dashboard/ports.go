package dashboard

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"ecs/proto/api"
)

// linkForm is the form that makes a link to a port of a task, with its fields as they were entered.
type linkForm struct {
	Task, Port, Lifetime string
	Link                 *api.PortLink
	Fault                string
}

// lifetime is one choice of how long a link works.
type lifetime struct{ Value, Name string }

// Lifetimes returns the choices of the form.
func (linkForm) Lifetimes() []lifetime {
	return []lifetime{{"10m", "10 minutes"}, {"1h", "1 hour"}, {"24h", "1 day"}, {"168h", "7 days"}, {"720h", "30 days"}}
}

// LinkForm returns the empty form, or nil if the visitor can't get a link to the task.
func (v *taskView) LinkForm() *linkForm {
	if !v.Own || v.Finished() || v.Stopping != "" || !v.Spec.Exec && !v.Spec.Idle {
		return nil
	}
	return &linkForm{Task: v.ID, Lifetime: "1h"}
}

// submitLink shows the link on a page of its own. The task's page would lose it at its next update,
// and a redirect would put it into an address of the dashboard, which proxies log.
func submitLink(t *request) (err error) {
	f := linkForm{Task: t.id, Port: strings.TrimSpace(t.r.PostForm.Get("port")), Lifetime: t.r.PostForm.Get("lifetime")}
	status := http.StatusOK
	f.Link, err = f.ask(t)
	if p, refused := errors.AsType[*api.Problem](err); refused && p.Status == http.StatusBadRequest {
		status, f.Fault = p.Status, p.Detail
	} else if err != nil {
		return err
	}
	return t.render(status, "link", page{Title: "Link to a web server", Nav: "tasks", Data: f})
}

func (f linkForm) ask(t *request) (link *api.PortLink, _ error) {
	port, err := strconv.ParseUint(f.Port, 10, 16)
	if err != nil || port == 0 {
		return nil, &api.Problem{Status: http.StatusBadRequest, Detail: "the port must be a number from 1 to 65535"}
	}
	body, err := json.Marshal(map[string]string{"expires_in": f.Lifetime})
	if err != nil {
		return nil, fmt.Errorf("encode the request for a link: %w", err)
	}
	err = t.v.Post(fmt.Sprintf("%s/ports/%d/link", t.subject("tasks"), port), "", body, &link)
	return link, err
}
