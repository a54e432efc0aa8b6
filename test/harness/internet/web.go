package internet

import (
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"strconv"
	"time"

	"ecs/internal/pki"
)

// OnlyHTTP1 is a name below Site for which the server does not offer HTTP/2.
const OnlyHTTP1 = "http1." + Site

func (in *Internet) serveWeb() error {
	cert, err := in.certificate()
	if err != nil {
		return err
	}
	in.Mux = http.NewServeMux()
	in.Mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, "hello from", r.Host) })
	in.Mux.HandleFunc("/bytes/{n}", serveBytes)
	in.Mux.HandleFunc("/endless", serveEndless)
	for port, scheme := range map[int]string{80: "http", 443: "https", 8080: "http"} {
		l, err := in.Listen(port)
		if err != nil {
			return err
		}
		if scheme == "https" {
			l = tls.NewListener(l, tlsConfig(cert))
		}
		server := &http.Server{ErrorLog: log.New(io.Discard, "", 0), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			in.Requests.add(scheme + "://" + r.Host + r.URL.Path)
			in.Mux.ServeHTTP(w, r)
		})}
		in.closers = append(in.closers, server.Close)
		in.servers.Go(func() { _ = server.Serve(l) }) // it ends only with Close
	}
	return nil
}

func tlsConfig(cert tls.Certificate) *tls.Config {
	return &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		protocols := []string{"h2", "http/1.1"}
		if hello.ServerName == OnlyHTTP1 {
			protocols = protocols[1:]
		}
		return &tls.Config{Certificates: []tls.Certificate{cert}, NextProtos: protocols}, nil
	}}
}

func (in *Internet) certificate() (tls.Certificate, error) {
	ca, err := pki.NewCA("internet", time.Now())
	if err != nil {
		return tls.Certificate{}, err
	}
	in.CA = ca.CertPEM()
	hosts := []string{Site, "*." + Site, Neighbour, "*." + Neighbour, Other, "*." + Other, in.Addr.String(), in.OtherAddr.String()}
	chain, key, err := ca.IssuePublic(hosts, time.Now(), 24*time.Hour)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(chain, key)
}

func serveBytes(w http.ResponseWriter, r *http.Request) {
	left, err := strconv.Atoi(r.PathValue("n"))
	if err != nil || left < 0 {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Length", strconv.Itoa(left))
	for block := make([]byte, 256<<10); left > 0 && err == nil; left -= len(block) {
		_, err = w.Write(block[:min(left, len(block))])
	}
}

func serveEndless(w http.ResponseWriter, r *http.Request) {
	for tick := time.Tick(10 * time.Millisecond); r.Context().Err() == nil; <-tick {
		fmt.Fprintln(w, "more")
		_ = http.NewResponseController(w).Flush() // an error also ends the context
	}
}
