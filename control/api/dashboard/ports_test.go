package dashboard_test

import (
	"net/http"
	"strings"
	"testing"

	"ecs/test/fake/apitest"
)

func TestOnlyOwnersGetALinkToAPort(t *testing.T) {
	w := apitest.NewSandboxWorld(t)
	id, _ := w.Sandbox()
	page, owner, operator := "/ui/tasks/"+string(id), w.SignedIn(apitest.Alice), w.SignedIn(apitest.Olga)
	action, form := page+"/link", "port=8000&lifetime=10m"
	address := strings.Replace(w.URL, "127.0.0.1", "8000-"+string(id)+".localhost", 1)

	w.Shows(owner.Get(page), http.StatusOK, action)
	w.Shows(owner.Do(http.MethodPost, action, form), http.StatusOK, `href="`+address+"/.ecs/", `rel="noopener noreferrer"`)
	w.Shows(owner.Do(http.MethodPost, action, "port=../pause&lifetime=24h"), http.StatusBadRequest, "from 1 to 65535", `value="24h" selected`)
	w.Shows(owner.Do(http.MethodPost, action, "port=8000&lifetime=9999h"), http.StatusBadRequest, `value="8000"`)
	w.Shows(owner.Do(http.MethodPost, action, form, "Sec-Fetch-Site", "same-site"), http.StatusForbidden, "another site")
	if strings.Contains(string(operator.Get(page).Body), action) || operator.Do(http.MethodPost, action, form).Status < http.StatusBadRequest {
		t.Error("an operator is offered or given a link to the sandbox of another key")
	}
	if plain := w.Submitted(`{"image":"busybox"}`); strings.Contains(string(owner.Get("/ui/tasks/"+string(plain)).Body), `id="link"`) {
		t.Error("a task that accepts no commands has the form")
	}
}
