package allowlist

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

func TestASecretCookieJoinsThoseOfTheProgram(t *testing.T) {
	eachProtocol(t, func(t *testing.T, w *world, s *site, _ string) {
		s.HandleFunc("/cookies", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Header["Cookie"]) })
		for _, c := range []struct{ secret, own, want string }{
			{"session=S", "", "session=S"},
			{"session=S", `lang=de; state={"a":1}`, `session=S; lang=de; state={"a":1}`},
			{"session=S", "a=1\nsession=placeholder;b=2;", "session=S; a=1; b=2"},
			{"session=S; csrf=T", "csrf=old; SESSION =x; sessions=1", "session=S; csrf=T; sessions=1"},
			// A server with the rules of RFC 2965 would read everything between the quotes as the value of "echo".
			{"session=S", `$Version=1; echo="; end=x"`, `session=S; echo="; end=x"`},
			// The program must not learn whether it has guessed a secret that has no name.
			{"S", "S=1; placeholder", "S; S=1"},
		} {
			headers := bearer("token", "good.test")
			headers.ByHost["good.test"].Values["Cookie"] = c.secret
			request := must(http.NewRequest("GET", "https://good.test/cookies", nil))
			request.Header["Cookie"] = strings.Split(c.own, "\n")
			wantIn(t, answer(w.signedIn(headers, "good.test").client(web).Do(request)), "200 ["+c.want+"]")
		}
	})
}
