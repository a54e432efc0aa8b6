package allowlist

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	dns "golang.org/x/net/dns/dnsmessage"

	"ecs/internal/hostlist"
)

func free(int) error { return nil }

type recordingConn struct {
	net.Conn
	r       io.Reader
	written bytes.Buffer
}

func (c *recordingConn) Read(p []byte) (int, error)  { return c.r.Read(p) }
func (c *recordingConn) Write(p []byte) (int, error) { return c.written.Write(p) }

// clientHello returns the first TLS record that Go's client sends for a server name.
func clientHello(name string) []byte {
	conn := &recordingConn{r: strings.NewReader("")}
	_ = tls.Client(conn, &tls.Config{ServerName: name, InsecureSkipVerify: true}).Handshake()
	return conn.written.Bytes()
}

// split divides a TLS record into records with at most size bytes of payload.
func split(record []byte, size byte) (records []byte) {
	for part := range slices.Chunk(record[5:], int(size)) {
		records = slices.Concat(records, record[:3], []byte{0, byte(len(part))}, part)
	}
	return records
}

func TestTheNameOfAHelloMayEndInADot(t *testing.T) {
	hello := bytes.Replace(clientHello("good.testx"), []byte("testx"), []byte("test."), 1)
	if name, _ := readHello(bytes.NewReader(hello), free); name != "good.test" {
		t.Errorf("got %q", name)
	}
}

// FuzzHello checks that Go's TLS server finds the same server name in a ClientHello as the proxy does.
func FuzzHello(f *testing.F) {
	f.Add(clientHello("good.test"))
	f.Add(split(clientHello("a\x1b[2J.test"), 3))
	f.Add([]byte(get("good.test")))
	f.Fuzz(func(t *testing.T, data []byte) {
		name, read := readHello(bytes.NewReader(data), free)
		slowly, _ := readHello(iotest.OneByteReader(bytes.NewReader(data)), free)
		if clean, _ := hostlist.Name(name); clean != name || slowly != name || !bytes.HasPrefix(data, read) || len(read) > maxHead {
			t.Errorf("got %q, byte by byte %q, from %d bytes", name, slowly, len(read))
		}
		_ = tls.Server(&recordingConn{r: bytes.NewReader(read)}, &tls.Config{GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
			if name != "" && !strings.EqualFold(h.ServerName, name) {
				t.Errorf("the proxy has read %q, and the server %q", name, h.ServerName)
			}
			return nil, io.EOF
		}}).Handshake()
	})
}

var unclearRequests = []string{
	"\x00\x01",
	"GET / HTTP/1.0\r\n\r\n",
	"GET / HTTP/1.1\r\nHost: good.test\r\nHost: evil.test\r\n\r\n",
	"GET / HTTP/1.1\r\nHost : evil.test\r\nHost: good.test\r\n\r\n",
	"GET / HTTP/1.1\r\nHost: good.test\r\n .evil.test\r\n\r\n",
	"GET / HTTP/1.1\r\nA: b\rHost: evil.test\r\nHost: good.test\r\n\r\n",
	"GET / HTTP/1.1\r\nHost: good.test:80@evil.test\r\n\r\n",
	"GET http://evil.test/ HTTP/1.1\r\nHost: good.test\r\n\r\n",
	"GET http://good.test@evil.test/ HTTP/1.1\r\nHost: good.test\r\n\r\n",
	"GET / HTTP/1.1\r\nHost: g\u0130t.test\r\n\r\n",
	"CONNECT evil.test:443 HTTP/1.1\r\nHost: good.test\r\n\r\n",
	"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
	"PUT / HTTP/1.1\r\nHost: good.test\r\nContent-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n",
	"PUT / HTTP/1.0\r\nHost: good.test\r\nTransfer-Encoding: chunked\r\n\r\n",
	"PUT / HTTP/1.1\r\nHost: good.test\r\nContent-Length: +3\r\n\r\n",
}

func TestRequestsThatAServerMightReadOtherwiseAreRefused(t *testing.T) {
	for _, text := range append(unclearRequests, "GET / HTTP/1.1\r\nHost: good.test\r\n"+strings.Repeat("A: b\r\n", maxHead)) {
		if _, err := readRequest(newLineReader(strings.NewReader(text), free)); !errors.Is(err, errAmbiguous) {
			t.Errorf("%.100q: got %v, want a refusal", text, err)
		}
	}
}

// FuzzRequest lets the proxy forward a request, and then parses the forwarded bytes as Go's HTTP server would. The
// proxy and the server must find the same host name, and must agree on where the request ends.
func FuzzRequest(f *testing.F) {
	for _, text := range append(unclearRequests, get("good.test"), "PUT http://a.test/ HTTP/1.0\nHost: a.test\nContent-Length: 2\n\nhi",
		"PUT / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n1;x\r\na\r\n0\r\nA: b\r\n\r\n") {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		from, sent := newLineReader(strings.NewReader(text), free), &bytes.Buffer{}
		ours, err := readRequest(from)
		if err != nil || ours.name == "" || ours.forward(sent, from) != nil {
			return
		}
		rest := bufio.NewReaderSize(sent, 2*maxHead)
		theirs, err := http.ReadRequest(rest)
		if err != nil {
			// A real server would reject this request without acting on it, so there is nothing to compare.
			return
		}
		_, err = io.Copy(io.Discard, theirs.Body)
		host, _, _ := strings.Cut(theirs.Host, ":")
		if name, _ := hostlist.Name(host); name != ours.name || err != nil || rest.Buffered()+sent.Len() > 0 {
			t.Errorf("the proxy has read %q, and the server %q with %v and %d further bytes", ours.name, theirs.Host, err, rest.Buffered())
		}
	})
}

// FuzzQuery sends arbitrary DNS queries to the proxy. It checks that the proxy only ever looks up "good.test", the one
// name on the allowlist.
func FuzzQuery(f *testing.F) {
	for _, name := range []string{"gOOd.test.", "x.good.test.", "\x1b.test."} {
		for _, kind := range []dns.Type{dns.TypeA, dns.TypeTXT} {
			f.Add(must((&dns.Message{Questions: []dns.Question{{Name: dns.MustNewName(name), Type: kind, Class: dns.ClassINET}}}).Pack()))
		}
	}
	f.Fuzz(func(t *testing.T, query []byte) {
		z := &fakeResolver{}
		p := NewService(Config{Resolver: z, Refusal: testRefusal}).Serve(nil, "team", State{Allowed: []string{"good.test"}}, nil)
		defer p.Close()
		answer := p.nameServer.respond(t.Context(), query, maxDatagram)
		if asked := z.questions(); asked != "" && asked != "good.test." || len(answer) > maxDatagram || answer != nil && new(dns.Message).Unpack(answer) != nil {
			t.Errorf("asked for %q, and answered %q", asked, answer)
		}
		for _, r := range p.RefusedHosts() {
			if _, err := hostlist.ParseEntry(r.Host); err != nil {
				t.Errorf("the refused host %q %v", r.Host, err)
			}
		}
	})
}
