package allowlist

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	dns "golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"ecs/internal/hostlist"
	"ecs/internal/task"
)

const (
	maxDatagram = 512       // maxDatagram is the maximum size in bytes of a DNS message over UDP.
	maxMessage  = 1<<16 - 1 // maxMessage is the maximum size in bytes of a DNS message over TCP.
)

// nameServer answers the DNS queries of one task. It never forwards a query, and instead makes its own lookup if the
// name is allowed. A program therefore cannot smuggle data out in the other fields of a query, or in the mix of upper
// and lower case in the name.
type nameServer struct {
	dnsCache *dnsCache
	policy   *policy
	lookups  share
	limiter  *rate.Limiter
}

// serveDatagrams answers queries over UDP. It returns when ctx has ended and conn is closed.
func (s *nameServer) serveDatagrams(ctx context.Context, conn *net.UDPConn) {
	var responders errgroup.Group
	responders.SetLimit(maxLookups)
	for s.limiter.Wait(ctx) == nil {
		query := make([]byte, maxDatagram)
		n, from, err := conn.ReadFromUDPAddrPort(query)
		if err != nil {
			continue
		}
		responders.Go(func() (err error) {
			if response := s.respond(ctx, query[:n], maxDatagram); response != nil {
				_, err = conn.WriteToUDPAddrPort(response, from)
			}
			return err
		})
	}
	_ = responders.Wait() // Write errors are ignored, because a program repeats a query that gets no response.
}

// serveStream answers queries over TCP until the connection ends.
func (s *nameServer) serveStream(ctx context.Context, conn io.ReadWriter) {
	for s.limiter.Wait(ctx) == nil {
		var length uint16
		if binary.Read(conn, binary.BigEndian, &length) != nil || length > maxDatagram {
			return
		}
		query := make([]byte, length)
		if _, err := io.ReadFull(conn, query); err != nil {
			return
		}
		response := s.respond(ctx, query, maxMessage)
		if response == nil {
			return
		}
		prefix := binary.BigEndian.AppendUint16(nil, uint16(len(response)))
		if _, err := conn.Write(append(prefix, response...)); err != nil {
			return
		}
	}
}

// respond returns the response to a DNS query. The response has at most limit bytes. respond returns nil if the message
// is not a query.
func (s *nameServer) respond(ctx context.Context, query []byte, limit int) []byte {
	var parser dns.Parser
	header, err := parser.Start(query)
	if err != nil || header.Response {
		return nil
	}
	m := dns.Message{Header: dns.Header{
		ID:                 header.ID,
		Response:           true,
		OpCode:             header.OpCode,
		RCode:              dns.RCodeFormatError,
		RecursionDesired:   header.RecursionDesired,
		RecursionAvailable: true,
	}}
	if q, err := parser.Question(); err == nil && header.OpCode == 0 && q.Class == dns.ClassINET {
		var records []dns.ResourceBody
		m.Questions = []dns.Question{q}
		records, m.RCode = s.find(ctx, q)
		for _, body := range records {
			m.Answers = append(m.Answers, dns.Resource{
				Header: dns.ResourceHeader{Name: q.Name, Class: q.Class, TTL: uint32(addressTTL / time.Second)},
				Body:   body,
			})
		}
	}
	packed, err := m.Pack()
	if err != nil || len(packed) > limit {
		m.Answers = nil
		m.Truncated = true
		packed, _ = m.Pack() // If packing also fails without the answers, packed is nil.
	}
	return packed
}

// find returns the DNS records and the response code for a question. If the allowlist does not allow the name, find
// responds that the name does not exist, because any other error would make DNS clients retry.
func (s *nameServer) find(ctx context.Context, q dns.Question) ([]dns.ResourceBody, dns.RCode) {
	name, ok := hostlist.Name(q.Name.String())
	// Reverse lookups are refused without being listed among the task's refused hosts, because many programs make them
	// and work without the result.
	isReverseLookup := strings.HasSuffix(name, ".arpa") && q.Type == dns.TypePTR
	if !ok || isReverseLookup {
		return nil, dns.RCodeNameError
	}
	if strings.HasSuffix("."+name, ".localhost") || name == s.dnsCache.cfg.Hostname {
		if q.Type != dns.TypeA {
			return nil, dns.RCodeSuccess
		}
		return []dns.ResourceBody{&dns.AResource{A: listenAddr.Addr().As4()}}, dns.RCodeSuccess
	}
	if !s.policy.current().Resolves(name) {
		// Record the name among the task's refused hosts, unless this is an SRV query for _http._tcp.HOST or
		// _https._tcp.HOST. apt makes such a query before it asks for a host's address, and works without the result.
		isWebService := strings.HasPrefix(name, "_http._tcp.") || strings.HasPrefix(name, "_https._tcp.")
		if !isWebService || q.Type != dns.TypeSRV {
			_ = s.policy.refuse(name, task.HostNotListed)
		}
		return nil, dns.RCodeNameError
	}
	if !s.lookups.take() {
		return nil, dns.RCodeServerFailure
	}
	defer s.lookups.release()
	records, err := s.lookUp(ctx, name, q.Type)
	switch {
	case err == nil:
		return records, dns.RCodeSuccess
	case isNotFound(err), errors.As(err, new(refusedError)):
		return nil, dns.RCodeNameError
	}
	return nil, dns.RCodeServerFailure
}

// lookUp returns a name's A, MX, SRV or TXT records, which clients need to find a server. It returns no other types.
// AAAA records would be useless, because the task has no IPv6. HTTPS records would make a browser encrypt the server
// name in its TLS handshake, and the agent has to read that name.
func (s *nameServer) lookUp(ctx context.Context, name string, kind dns.Type) (records []dns.ResourceBody, err error) {
	switch kind {
	case dns.TypeA:
		found, err := s.dnsCache.resolve(ctx, name)
		for _, addr := range found {
			records = append(records, &dns.AResource{A: addr.As4()})
		}
		return records, err
	case dns.TypeAAAA:
		// No IPv6 addresses are returned, but the name is still resolved, so that the AAAA query fails whenever the A
		// query fails. If the A query failed temporarily and the AAAA query returned an empty list, glibc would report
		// the permanent error that the name has no address.
		_, err = s.dnsCache.resolve(ctx, name)
		return nil, err
	}
	end := s.policy.trackPending(name, task.HostDNSFailed)
	records, err = s.lookUpOther(ctx, name, kind)
	if isNotFound(err) {
		// The resolver reports "not found" both for an unknown name and for a name without records of this type. The
		// name may thus exist, so the response is an empty list instead of an error.
		err = nil
	}
	end(err)
	return records, err
}

// lookUpOther looks up MX, SRV or TXT records. It returns nothing for other types.
func (s *nameServer) lookUpOther(
	ctx context.Context, name string, kind dns.Type,
) (records []dns.ResourceBody, _ error) {
	ctx, cancel := lookupContext(ctx)
	defer cancel()
	resolver := s.dnsCache.cfg.Resolver
	switch kind {
	case dns.TypeMX:
		found, err := resolver.LookupMX(ctx, name+".")
		for _, r := range found {
			host, _ := dns.NewName(r.Host) // NewName cannot fail, because the resolver has checked the name's length.
			records = append(records, &dns.MXResource{Pref: r.Pref, MX: host})
		}
		return records, err
	case dns.TypeSRV:
		_, found, err := resolver.LookupSRV(ctx, "", "", name+".")
		for _, r := range found {
			host, _ := dns.NewName(r.Target)
			record := &dns.SRVResource{Priority: r.Priority, Weight: r.Weight, Port: r.Port, Target: host}
			records = append(records, record)
		}
		return records, err
	case dns.TypeTXT:
		found, err := resolver.LookupTXT(ctx, name+".")
		for _, text := range found {
			r := &dns.TXTResource{}
			for part := range slices.Chunk([]byte(text), 255) {
				r.TXT = append(r.TXT, string(part))
			}
			records = append(records, r)
		}
		return records, err
	}
	return nil, nil
}
