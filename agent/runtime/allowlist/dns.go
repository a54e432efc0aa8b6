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

// The largest messages, in bytes.
const (
	maxDatagram = 512
	maxMessage  = 1<<16 - 1
)

// nameServer answers the DNS queries of one task. It forwards no message, and only looks up allowed names
// itself, so that a query can't carry data in its other fields or in the case of its letters.
type nameServer struct {
	names   *names
	policy  *policy
	lookups share
	pace    *rate.Limiter
}

// serveDatagrams returns when ctx has ended and conn is closed.
func (s *nameServer) serveDatagrams(ctx context.Context, conn *net.UDPConn) {
	var answers errgroup.Group
	answers.SetLimit(maxLookups)
	for s.pace.Wait(ctx) == nil {
		query := make([]byte, maxDatagram)
		n, from, err := conn.ReadFromUDPAddrPort(query)
		if err != nil {
			continue
		}
		answers.Go(func() (err error) {
			if answer := s.answer(ctx, query[:n], maxDatagram); answer != nil {
				_, err = conn.WriteToUDPAddrPort(answer, from)
			}
			return err
		})
	}
	_ = answers.Wait() // a program asks again if an answer is lost
}

// serveStream answers queries over TCP until the connection ends.
func (s *nameServer) serveStream(ctx context.Context, conn io.ReadWriter) {
	for s.pace.Wait(ctx) == nil {
		var length uint16
		if binary.Read(conn, binary.BigEndian, &length) != nil || length > maxDatagram {
			return
		}
		query := make([]byte, length)
		if _, err := io.ReadFull(conn, query); err != nil {
			return
		}
		answer := s.answer(ctx, query, maxMessage)
		if answer == nil {
			return
		}
		if _, err := conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(answer))), answer...)); err != nil {
			return
		}
	}
}

// answer returns the answer to a query in at most limit bytes, or nil if the message is no query.
func (s *nameServer) answer(ctx context.Context, query []byte, limit int) []byte {
	var parser dns.Parser
	header, err := parser.Start(query)
	if err != nil || header.Response {
		return nil
	}
	m := dns.Message{Header: dns.Header{ID: header.ID, Response: true, OpCode: header.OpCode, RCode: dns.RCodeFormatError,
		RecursionDesired: header.RecursionDesired, RecursionAvailable: true}}
	if q, err := parser.Question(); err == nil && header.OpCode == 0 && q.Class == dns.ClassINET {
		var records []dns.ResourceBody
		m.Questions = []dns.Question{q}
		records, m.RCode = s.find(ctx, q)
		for _, body := range records {
			m.Answers = append(m.Answers, dns.Resource{Header: dns.ResourceHeader{Name: q.Name, Class: q.Class, TTL: uint32(addressAge / time.Second)}, Body: body})
		}
	}
	packed, err := m.Pack()
	if err != nil || len(packed) > limit {
		m.Answers, m.Truncated = nil, true
		packed, _ = m.Pack() // nil if not even the question can be repeated
	}
	return packed
}

// find answers a question. A refused name "does not exist", because resolvers retry after the other errors.
func (s *nameServer) find(ctx context.Context, q dns.Question) ([]dns.ResourceBody, dns.RCode) {
	name, ok := hostlist.Name(q.Name.String())
	if !ok || strings.HasSuffix(name, ".arpa") && q.Type == dns.TypePTR { // many programs ask for the names of addresses, and do without
		return nil, dns.RCodeNameError
	}
	if strings.HasSuffix("."+name, ".localhost") || name == s.names.cfg.Hostname {
		if q.Type != dns.TypeA {
			return nil, dns.RCodeSuccess
		}
		return []dns.ResourceBody{&dns.AResource{A: listenAt.Addr().As4()}}, dns.RCodeSuccess
	}
	if !s.policy.current().Resolves(name) {
		// apt asks for such a record before it asks for the address, and does without it.
		if !strings.HasPrefix(name, "_http._tcp.") && !strings.HasPrefix(name, "_https._tcp.") || q.Type != dns.TypeSRV {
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

// lookUp returns the records that clients need to find a server. It has none of other types: AAAA would be of no
// use, and with those of HTTPS a browser would encrypt the name in its handshake.
func (s *nameServer) lookUp(ctx context.Context, name string, kind dns.Type) (records []dns.ResourceBody, err error) {
	switch kind {
	case dns.TypeA:
		found, err := s.names.resolve(ctx, name)
		for _, addr := range found {
			records = append(records, &dns.AResource{A: addr.As4()})
		}
		return records, err
	case dns.TypeAAAA: // if only the query for A failed, glibc would report for good that the name has no address
		_, err = s.names.resolve(ctx, name)
		return nil, err
	}
	end := s.policy.beginTry(name, task.HostDNSFailed)
	if records, err = s.lookUpOther(ctx, name, kind); isNotFound(err) { // the name may have records of other types
		err = nil
	}
	end(err)
	return records, err
}

// lookUpOther is lookUp for the records that are not addresses.
func (s *nameServer) lookUpOther(ctx context.Context, name string, kind dns.Type) (records []dns.ResourceBody, _ error) {
	ctx, cancel := lookupContext(ctx)
	defer cancel()
	switch resolver := s.names.cfg.Resolver; kind {
	case dns.TypeMX:
		found, err := resolver.LookupMX(ctx, name+".")
		for _, r := range found {
			host, _ := dns.NewName(r.Host) // the resolver has checked its length
			records = append(records, &dns.MXResource{Pref: r.Pref, MX: host})
		}
		return records, err
	case dns.TypeSRV:
		_, found, err := resolver.LookupSRV(ctx, "", "", name+".")
		for _, r := range found {
			host, _ := dns.NewName(r.Target)
			records = append(records, &dns.SRVResource{Priority: r.Priority, Weight: r.Weight, Port: r.Port, Target: host})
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
