package internet

import (
	"net"
	"net/netip"
	"strings"

	"golang.org/x/net/dns/dnsmessage"
)

func (in *Internet) serveNames() error {
	var conn net.PacketConn
	err := in.Do(func() (err error) {
		conn, err = net.ListenPacket("udp4", in.NameServer.String())
		return err
	})
	if err != nil {
		return err
	}
	in.closers = append(in.closers, conn.Close)
	in.servers.Go(func() {
		for packet := make([]byte, 1500); ; {
			n, from, err := conn.ReadFrom(packet)
			if err != nil {
				return
			}
			var query dnsmessage.Message
			if query.Unpack(packet[:n]) != nil || len(query.Questions) != 1 {
				in.Queries.add("(malformed)")
			} else if answer, err := in.answer(query).Pack(); err == nil && nameIn(query) != Silent {
				_, _ = conn.WriteTo(answer, from) // the client asks again
			}
		}
	})
	return nil
}

func nameIn(query dnsmessage.Message) string {
	return strings.ToLower(strings.TrimSuffix(query.Questions[0].Name.String(), "."))
}

// answer gives addresses a TTL of 0, which breaks a filter that allows an address only for as long as its TTL.
func (in *Internet) answer(query dnsmessage.Message) *dnsmessage.Message {
	q, name := query.Questions[0], nameIn(query)
	in.Queries.add(name)
	m := &dnsmessage.Message{Questions: query.Questions,
		Header: dnsmessage.Header{ID: query.ID, Response: true, RecursionDesired: query.RecursionDesired, RecursionAvailable: true}}
	switch addr := in.addressOf(name); {
	case !addr.IsValid(), name == Missing:
		m.RCode = dnsmessage.RCodeNameError
	case name == Failing:
		m.RCode = dnsmessage.RCodeServerFailure
	case name == Refusing:
		m.RCode = dnsmessage.RCodeRefused
	case q.Type == dnsmessage.TypeA && name != Empty:
		m.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: &dnsmessage.AResource{A: addr.As4()}}}
	}
	return m
}

func (in *Internet) addressOf(name string) netip.Addr {
	for domain, addr := range map[string]netip.Addr{Site: in.Addr, Neighbour: in.Addr, Other: in.OtherAddr} {
		if strings.HasSuffix("."+name, "."+domain) {
			return addr
		}
	}
	return netip.Addr{}
}
