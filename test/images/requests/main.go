// Command requests is an HTTPS client that needs little time itself, for the benchmark of added headers.
//
//	requests http1|http2|new URL...   gets the URLs in turn, and prints "BODY VERSION SECONDS" for each
//	requests handshakes HOST          makes TLS handshakes until it gets SIGTERM, and prints how many per second succeeded
//
// With new, each request has a connection of its own. Otherwise, each host has one.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// handshakesAtOnce is enough to keep the server busy while the client computes.
const handshakesAtOnce = 32

func main() {
	if len(os.Args) < 3 {
		log.Fatal("usage: requests http1|http2|new URL... | requests handshakes HOST")
	}
	if os.Args[1] == "handshakes" {
		shakeHands(os.Args[2])
	} else if err := timeRequests(os.Args[1], os.Args[2:]); err != nil {
		log.Fatal(err)
	}
}

func timeRequests(mode string, urls []string) error {
	transport := &http.Transport{Protocols: new(http.Protocols), DisableKeepAlives: mode == "new"}
	transport.Protocols.SetHTTP1(mode != "http2")
	transport.Protocols.SetHTTP2(mode == "http2")
	client, out := http.Client{Transport: transport}, bufio.NewWriter(os.Stdout)
	for _, url := range urls {
		start := time.Now()
		response, err := client.Get(url)
		if err != nil {
			return err
		}
		body, err := io.ReadAll(response.Body)
		response.Body.Close()
		if err != nil {
			return err
		}
		took := time.Since(start)
		fmt.Fprintf(out, "%s %s %.6f\n", body, strings.TrimSuffix(strings.TrimPrefix(response.Proto, "HTTP/"), ".0"), took.Seconds())
	}
	return out.Flush()
}

func shakeHands(host string) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	// Without the check of certificates, the client has more time to keep the server busy.
	dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2", "http/1.1"}}}
	began := time.Now()
	var succeeded atomic.Int64
	var running sync.WaitGroup
	for range handshakesAtOnce {
		running.Go(func() {
			for ctx.Err() == nil {
				if conn, err := dialer.DialContext(ctx, "tcp", host+":443"); err == nil {
					succeeded.Add(1)
					conn.Close()
				}
			}
		})
	}
	running.Wait()
	fmt.Printf("%.1f\n", float64(succeeded.Load())/time.Since(began).Seconds())
}
