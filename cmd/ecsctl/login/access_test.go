//go:build unix

package login

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ecs/test/fake/issuer"
)

const allowAdmins = "access allow admins --team ops --role admin --audience ecs "

func TestALinkToTheSettingsSurvivesAChange(t *testing.T) {
	l := newLaptop(t)
	link, target := filepath.Join(l.dir, "ecs"), filepath.Join(l.dir, "dotfiles")
	if err := os.Rename(link, target); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(target, link); err != nil {
		t.Fatal(err)
	}
	l.run("context use boss", 0, "")
	l.run("context show boss", 0, "boss")
	if _, err := os.Lstat(link); err != nil {
		t.Error(err)
	}
}

func TestABlockDoesNotDependOnTheSearchForKeys(t *testing.T) {
	l := newLaptop(t)
	l.run(allowAdmins+"--email dan@ops.example --issuer "+l.issuer.URL, 0, "")
	cluster, _ := url.Parse(l.url)
	proxy := httputil.NewSingleHostReverseProxy(cluster)
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/dependents") {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	defer front.Close()
	l.run("--endpoint "+front.URL+" --api-key boss --api-secret secret access block "+ann, 1, "is blocked")
}

func TestUnusualNamesCanBeBlockedBesideARuleForAdmins(t *testing.T) {
	l := newLaptop(t)
	l.run(allowAdmins+"--email dan@ops.example --issuer "+l.issuer.URL, 0, "")
	for _, name := range []string{"Example/App", "repo:a/b:ref:x", "a+b@example.com", "zoë@example.com", "a%b", "a~b", ".."} {
		l.run("access block "+name, 0, "is blocked")
	}
	l.run("access block "+ann, 0, "is blocked")
	l.run("access block --stop "+ann, 0, "is blocked")
	l.run("access rm admins", 0, "")
	l.run("access block bob@example.com", 0, "is blocked")
}

func TestABlockListsTheKeysMadeUnderAnEarlierVersionOfARule(t *testing.T) {
	l := newLaptop(t)
	l.run(allowAdmins+"--email dan@ops.example --issuer "+l.issuer.URL, 0, "")
	l.stdin = l.issuer.TokenOf("dan@ops.example")
	l.run("login --from stdin", 0, "logged in")
	l.run("keys create --name spare --role admin", 0, "")
	l.run("--context boss "+allowAdmins+"--email eva@ops.example --issuer "+l.issuer.URL, 0, "")
	l.run("--context boss access block dan@ops.example", 0, "spare")
}

func TestABlockListsKeysWhateverTheCaseOfTheName(t *testing.T) {
	l := newLaptop(t)
	l.run(allowAdmins+"--repository Example/Infra --issuer "+l.issuer.URL, 0, "")
	l.stdin = l.issuer.TokenOf("", issuer.Claims{"repository": "Example/Infra", "sub": "x"})
	l.run("login --from stdin", 0, "logged in")
	l.run("keys create --name spare --role admin", 0, "")
	l.run("--context boss access block example/infra", 0, "spare")
}

func TestAJobWithoutAnAddressIsToldTheRemedy(t *testing.T) {
	l := newLaptop(t)
	l.run("access allow builds --team ci --claim organization_slug=acme --audience ecs --issuer "+l.issuer.URL, 0, "")
	l.stdin = l.issuer.TokenOf("", issuer.Claims{"sub": "job", "organization_slug": "acme", "email": nil})
	l.run("login --from stdin", 1, "--person-claim sub")
}

func TestAConditionReachesTheNamespaceOfAKubernetesToken(t *testing.T) {
	l := newLaptop(t)
	l.run("access allow pods --team ci --claim kubernetes.io.namespace=ci --person-claim sub --audience ecs --issuer "+
		l.issuer.URL, 0, "")
	l.stdin = l.issuer.TokenOf("", issuer.Claims{"sub": "system:serviceaccount:ci:builder", "email": nil,
		"kubernetes.io": map[string]any{"namespace": "ci"}})
	l.run("login --from stdin", 0, "logged in")
}

func TestClaimsThatUsersChooseAreRefused(t *testing.T) {
	l := newLaptop(t)
	allow := "access allow a --team a --audience a --issuer " + l.issuer.URL
	l.run(allow+" --claim groups=a --person-claim preferred_username", 1, "cannot name a person")
	l.run(allow+" --claim address.country=DE", 1, "would admit anybody")
}
