//go:build full

package hosts

import (
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/internal/pki"
	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// These match what /whoami prints.
const (
	withToken = `^token 1 \S+\n$`
	anonymous = `^anonymous \S+\n$`
)

// withStatus makes curl print the status after the body.
const withStatus = "curl -sS -w %{http_code} "

// sawNoRequest checks that no request has reached a server since the last look.
func (v vault) sawNoRequest(t *testing.T) {
	t.Helper()
	if got := v.in.Requests.Take(); len(got) > 0 {
		t.Errorf("the servers got %q, want no request", got)
	}
}

// Trusting the header Host gave credentials to other servers in OpenSandbox#1758 and vm0#14412. The neighbour has the
// address of apiHost and the same certificate, as on a content delivery network.
func noOtherHost(t *testing.T, v vault) {
	for name, hosts := range map[string][]string{"names": {"*.site.test:*", "neighbour.test", "other.test", v.in.Addr.String()}, "everything": {"*"}} {
		t.Run(name, func(t *testing.T) {
			b := v.openBare(t, withTokens(hosts...))
			for _, version := range []string{"--http1.1 ", "--http2 "} {
				b.keepsItsToken(t, v, version)
			}
			v.seen()
			b.prints(t, "421$", withStatus+"--http1.1 --request-target https://neighbour.test/whoami $WHO")
			b.prints(t, "405$", withStatus+"--http1.1 -X CONNECT --request-target api.site.test:443 $WHO")
			v.sawNoRequest(t)
			b.prints(t, `^(anonymous \S+\n){2}$`, "curl -sS http://api.site.test{,:8080}/whoami")
			b.prints(t, anonymous, "curl -sSk https://below.api.site.test/whoami")
		})
	}
}

func (b box) keepsItsToken(t *testing.T, v vault, version string) {
	curl := "curl -sS " + version
	b.prints(t, `^(token 1 \S+\n){3}$`, curl+"$WHO https://API.Site.Test./whoami https://git.site.test/whoami")
	v.seen()
	for _, host := range []string{"neighbour.test", "other.test", gitHost, "$SITE", "api.site.test.neighbour.test", "api.site.test:8080"} {
		b.prints(t, "421$", withStatus+version+"-H Host:"+host+" $WHO")
	}
	b.prints(t, "405$", withStatus+version+"-X TRACE $WHO") // its answer would repeat the header
	v.sawNoRequest(t)
	b.prints(t, `^token 1 .*421 0$`, curl+"$WHO --next -sS "+version+"-w '%{http_code} %{num_connects}' -H Host:neighbour.test $WHO")

	for _, server := range []string{"neighbour.test", "other.test", "$SITE"} { // an address is sent as no server name
		b.prints(t, anonymous, curl+"-H Host:api.site.test https://"+server+"/whoami")
	}
	b.prints(t, anonymous, curl+"--connect-to ::api.site.test: https://neighbour.test/whoami")
	// The server notices if these arrive at another address than that of apiHost.
	b.prints(t, withToken, curl+"--resolve api.site.test:443:$OTHER $WHO")
	b.prints(t, withToken, curl+"--connect-to ::other.test: $WHO")

	v.seen()
	b.prints(t, "302$", withStatus+version+"$API/redirect?to=https://neighbour.test/whoami")
	if got := v.in.Requests.Take(); len(got) != 1 {
		t.Errorf("the servers got %q, want only the request that was redirected", got)
	}
	for _, to := range []string{"https://neighbour.test", "https://other.test", "http://api.site.test"} {
		b.prints(t, anonymous, curl+`--location-trusted -H "Authorization: Bearer $TOKEN" $API/redirect?to=`+to+"/whoami")
	}
}

// A proxy can pass on allowed addresses without reading the server name. It then adds no header and says nothing, as in vercel/eve#2440.
func wideLists(t *testing.T, v vault) {
	egress := withTokens()
	egress.Network = "egress"
	b := v.openBare(t, egress)
	if got := v.Task(0, b.ID()).Spec; !slices.Equal(got.AllowHosts, []string{"*"}) {
		t.Errorf("got the network %s with the list %q, want the list *", got.Network, got.AllowHosts)
	}
	const both = "curl -sS $WHO --next -sS --resolve api.site.test:443:$SITE $WHO"
	b.prints(t, `^(token 1 \S+\n){2}$`, both)
	for _, hosts := range [][]string{{"*:443"}, {apiHost, v.in.Subnet.String()}, {apiHost}} {
		_, err := b.SetAllowedHosts(t.Context(), hosts)
		must(t, err)
		b.prints(t, `^(token 1 \S+\n){2}$`, both)
	}

	// A secret does not allow its host.
	_, err := b.SetAllowedHosts(t.Context(), []string{"other.test"})
	must(t, err)
	v.seen()
	b.prints(t, unresolved, "curl -sS $WHO")
	b.prints(t, alerted, "curl -sS --resolve api.site.test:443:$SITE $WHO")
	v.sawNothing(t)
	b.wasRefused(t, apiHost+" not_listed")
}

// Replacing a placeholder failed for Basic authentication and for a header in several writes (microsandbox#702).
func wholeHeaders(t *testing.T, v vault) {
	b := v.openBare(t, withTokens("*.site.test"))
	b.put(t, "testdata/client.py", "/client.py")
	b.prints(t, withToken, `curl -sS -u "bot:$LOGIN" https://git.site.test/whoami`)
	b.prints(t, withToken, "python3 client.py bytewise $WHO")
	for _, version := range []string{"--http1.1", "--http2"} {
		b.prints(t, withToken, "curl -sS "+version+` -H "authorization: Bearer $TOKEN" -H "AUTHORIZATION: second" $WHO`)
		// The server notices a value in another header or in the URL.
		b.prints(t, withToken, "curl -sS "+version+` -H "X-Echo: $TOKEN" $WHO?token=$TOKEN`)
	}
	b.prints(t, withToken, "curl -sS --http1.1 -H 'Connection: Authorization' $WHO")
}

func certificates(t *testing.T, v vault) {
	private := v.servePrivately(t, 8443)
	const privateURL = "https://www.site.test:8443"
	b := v.openBare(t, withTokens("*.site.test:*"))
	b.addPip(t)
	b.put(t, "testdata/client.py", "/client.py")
	b.put(t, "testdata/client.js", "/client.js")

	// A bundle with only the proxy's authority breaks all other hosts, as the review of OpenSandbox#1009 found.
	t.Run("other hosts", func(t *testing.T) {
		for _, program := range []string{"curl -sS", "python3 client.py get", "python3 client.py strict"} {
			b.prints(t, anonymous, program+" https://www.site.test/whoami")
		}
		// These two keep the roots of the image, and get only the task's authority in addition.
		must(t, b.WriteFile(t.Context(), "/etc/ssl/certs/ca-certificates.crt", v.in.CA))
		for _, program := range []string{"wget -qO-", "SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt node --use-openssl-ca client.js fetch"} {
			b.prints(t, `^anonymous \S+\ntoken 1 `, fmt.Sprintf("%s https://www.site.test/whoami && %[1]s $WHO", program))
		}
		b.prints(t, `^curl: \(60\)`, "curl -sS "+privateURL)
		b.prints(t, `^curl: \(60\)`, "curl -sS --cacert /.ecs/ca.pem https://www.site.test/whoami") // its TLS is not opened
	})
	// Python 3.13 refuses certificates without key identifiers (cpython#138193).
	t.Run("strict checks", func(t *testing.T) { b.prints(t, withToken, "python3 client.py strict $WHO") })
	t.Run("authority of another task", func(t *testing.T) {
		other := v.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Command: []string{"cat", "/.ecs/ca.pem"}, Isolation: isolation,
			Secrets: []string{"TOKEN"}, AllowHosts: []string{apiHost}})
		must(t, b.WriteFile(t.Context(), "/other.pem", harness.Content(t, other.Stdout)))
		b.prints(t, `^curl: \((35|60)\)`, "curl -sS --cacert /other.pem $WHO")
	})
	t.Run("the task's own authority", func(t *testing.T) {
		r := withTokens("*.site.test:*")
		r.Files = []api.File{{Path: "/own.pem", Content: api.NewContent(private)}}
		r.Env = []string{"CURL_CA_BUNDLE=/own.pem", "SSL_CERT_FILE=/own.pem", "NODE_EXTRA_CA_CERTS=/own.pem"}
		own := v.openBare(t, r)
		own.put(t, "testdata/client.py", "/client.py")
		own.put(t, "testdata/client.js", "/client.js")
		for _, resumed := range []bool{false, true} {
			if resumed {
				own.pauseAndResume(t)
			}
			for _, program := range []string{"curl -sS", "python3 client.py strict", "node client.js fetch"} {
				own.prints(t, `^private\ntoken 1 `, fmt.Sprintf("%s %s && %[1]s $WHO", program, privateURL))
			}
		}
	})
}

// servePrivately answers "private" at a port, with a certificate of a new authority. It returns that authority as PEM.
func (v vault) servePrivately(t *testing.T, port int) []byte {
	ca, err := pki.NewCA("private", time.Now())
	must(t, err)
	chain, key, err := ca.IssuePublic([]string{"www.site.test"}, time.Now(), time.Hour)
	must(t, err)
	pair, err := tls.X509KeyPair(chain, key)
	must(t, err)
	v.serve(t, port, func(conn net.Conn) {
		secure := tls.Server(conn, &tls.Config{Certificates: []tls.Certificate{pair}})
		defer secure.Close()
		if _, err := secure.Read(make([]byte, 4096)); err == nil {
			fmt.Fprint(secure, "HTTP/1.1 200 OK\r\nContent-Length: 8\r\nConnection: close\r\n\r\nprivate\n")
		}
	})
	return ca.CertPEM()
}

// No request may go out without its header, and each failure has to name its cause.
func missingParts(t *testing.T, v vault) {
	client := v.Client(t)
	_, err := client.OpenSandbox(t.Context(), api.TaskRequest{Image: harness.Busybox, Secrets: []string{"TOKEN"}})
	isRefused(t, err, api.CodeInvalidTask, "--allow-host")
	_, err = client.OpenSandbox(t.Context(), api.TaskRequest{Image: harness.Busybox, Secrets: []string{"TOKN"}, AllowHosts: []string{apiHost}})
	isRefused(t, err, api.CodeNoSecret, "ecsctl secrets set TOKN")

	b := v.openBare(t, withTokens("*.site.test"))
	b.prints(t, "certificate.*502$", withStatus+"https://"+impostor+"/whoami")
	b.prints(t, "certificate.*502$", withStatus+"--insecure https://"+impostor+"/whoami")
	must(t, b.WriteFile(t.Context(), "/pinned.pem", v.in.CA))
	b.prints(t, `^curl: \(60\)`, "curl -sS --cacert /pinned.pem https://git.site.test/whoami")
	v.sawNoRequest(t)

	const why = "there is no secret TOKEN"
	must(t, client.RemoveSecret(t.Context(), "TOKEN", ""))
	b.awaits(t, why, "curl -sS $WHO")
	v.seen()
	b.prints(t, why+".*403$", withStatus+"$WHO")
	harness.Within(t, 30*time.Second, "the three refusals are recorded", func() bool {
		got := strings.ReplaceAll(strings.Join(b.refusals(t), "\n"), ":443", "")
		return !slices.ContainsFunc([]string{impostor + " bad_certificate", gitHost + " not_trusted", apiHost + " no_secret"},
			func(want string) bool { return !strings.Contains(got, want) })
	})
	b.pauseAndResume(t) // removing a token does not lock the owner out
	b.prints(t, why+".*403$", withStatus+"$WHO")

	// A secret of the same name without hosts must not become the variable of a task that was promised a placeholder.
	_, err = client.SetSecret(t.Context(), "TOKEN", api.SecretRequest{Value: v.request("TOKEN", 2).Value})
	must(t, err)
	b.pauseAndResume(t)
	b.prints(t, "^"+api.SecretPlaceholder+"\n.*without hosts.*403$", "echo $TOKEN; "+withStatus+"$WHO")
	v.sawNoRequest(t)
	v.set(t, 3, "TOKEN")
	b.awaits(t, "token 3", "curl -sS $WHO")
}
