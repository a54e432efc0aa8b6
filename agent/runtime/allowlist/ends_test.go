package allowlist

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// fill writes to the connection until all buffers on the way to the peer are full. It returns how many of the written
// bytes TCP has acknowledged.
func (e end) fill() int64 {
	e.SetWriteDeadline(time.Now().Add(200 * time.Millisecond))
	for piece := make([]byte, 64<<10); ; {
		if _, err := e.Write(piece); err != nil {
			// Bytes_acked includes up to 2 bytes that fill did not write: the SYN packet, and the byte that the test
			// sent before calling fill. Subtract both, so that the result is never too high.
			return int64(infoOf(e).Bytes_acked) - 2
		}
	}
}

func TestAResetThatAWriteHasMetDoesNotArriveAsTheEnd(t *testing.T) {
	w := newWorld(t)
	b := w.task("*")
	for first := range 2 {
		ends := []end{b.dial("203.0.113.1:9000").say("a"), w.accept().hear("a")}
		sent := ends[first].fill()
		ends[first].SetLinger(0)
		ends[first].Close()
		if _, err := ends[1-first].Write([]byte("ack")); err != nil {
			// Skip this round, because the write has come too late. The test needs it to succeed before the proxy
			// forwards the TCP reset that Close has sent. The full socket buffers normally delay the reset long enough,
			// but on a busy machine fill may return before they are full.
			continue
		}
		if n, err := io.Copy(io.Discard, ends[1-first]); err == nil || os.IsTimeout(err) || n < sent {
			t.Errorf("end %d: read %d of %d bytes and %v, want all and a reset", 1-first, n, sent, err)
		}
	}
}

func TestAProgramThatOnlyWritesLearnsThatItsHostHasGone(t *testing.T) {
	w := newWorld(t)
	program, host := w.task("*").dial("203.0.113.1:9000"), w.accept()
	host.fill()
	host.Close()
	if _, err := program.Write(make([]byte, 64<<20)); err == nil || os.IsTimeout(err) {
		t.Errorf("got %v, want a reset", err)
	}
}

func TestADialEndsWhenItsProgramHasGivenUp(t *testing.T) {
	t.Parallel()
	w, ended := newWorld(t), make(chan struct{})
	w.service.dial = func(ctx context.Context, _ *net.Dialer, _ netip.AddrPort) (*net.TCPConn, error) {
		defer close(ended)
		<-ctx.Done()
		return nil, ctx.Err()
	}
	w.task("*").dial("203.0.113.1:9000").Close()
	select {
	case <-ended:
	case <-time.After(patience):
		t.Error("the dial goes on")
	}
}

func TestAnAddressKeepsItsServerWhenNamesMoveOrShareIt(t *testing.T) {
	w := newWorld(t)
	b := w.task("good.test:22", "*.pages.test")
	old := netip.MustParseAddr(b.lookUp("good.test"))
	for i := range 10 {
		b.dialer.dnsCache.store(fmt.Sprintf("p%d.pages.test", i), lookupResult{addresses: []netip.Addr{old}, at: time.Now()})
	}
	b.dialer.dnsCache.store("good.test", lookupResult{addresses: []netip.Addr{old.Next()}, at: time.Now()})
	b.dial("203.0.113.1:22")
	w.accept()
	w.wantDials("203.0.113.1:22")
}

func TestTinyChunksAreReadAtALimitedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := NewService(Config{}).Serve(nil, "team", State{}, nil), time.Now()
		defer p.Close()
		from := newLineReader(strings.NewReader(strings.Repeat("1\r\na\r\n", parseStepRate)+"0\r\n\r\n"),
			func(steps int) error { return p.dialer.throttle(t.Context(), steps) })
		if err := (&request{chunked: true}).forward(io.Discard, from); err != nil || time.Since(began).Round(time.Second) != 2*time.Second {
			t.Errorf("got %v after %s, want 2s", err, time.Since(began))
		}
	})
}

func TestUrgentDataDoesNotStallAConnection(t *testing.T) {
	w := newWorld(t)
	program, host := w.task("*").dial("203.0.113.1:21").say("a"), w.accept().hear("a")
	must(0, onSocket(program, func(fd int) error { return unix.Send(fd, []byte("!"), unix.MSG_OOB) }))
	program.say("ABOR").CloseWrite()
	host.hear("ABOR").wantEOF()
}
