package machines

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"

	gcefake "ecs/test/fake/gce"
)

// slots is how many instances a forwarding rule can have. They are filled and emptied while
// haproxy runs, because a new haproxy would not know which ones are healthy.
const slots = 32

// settings are haproxy's for a forwarding rule, without the socket that commands come to.
//
// All instances get connections while none is healthy: see dropTrafficIfUnhealthy in the
// discovery document. A connection is not tried again elsewhere, because a passthrough load
// balancer does not notice its fate.
func settings(b *gcefake.Balancer) string {
	check := b.Check
	var s strings.Builder
	fmt.Fprintf(&s, `defaults
    log global
    mode tcp
    option tcplog
    timeout connect 10s
    timeout client 1h
    timeout server 1h
    timeout check %ds
    retries 0
    balance random(1)
frontend rule
    use_backend all if { nbsrv(checked) eq 0 }
    default_backend checked
`, check.TimeoutSec)
	for _, port := range b.Rule.Ports {
		fmt.Fprintf(&s, "    bind %s:%s\n", b.Rule.IPAddress, port)
	}
	fmt.Fprintf(&s, `backend checked
    option httpchk
    http-check send meth GET uri %s ver HTTP/1.1 hdr Host health-check
    http-check expect status 200
    server-template i 1-%d 0.0.0.0 check port %d inter %ds rise %d fall %d disabled
backend all
    server-template i 1-%d 0.0.0.0 disabled
`, check.HttpHealthCheck.RequestPath, slots, check.HttpHealthCheck.Port, check.CheckIntervalSec, check.HealthyThreshold, check.UnhealthyThreshold, slots)
	return s.String()
}

// haproxy is one that runs. It is told of instances through its socket.
type haproxy struct {
	socket string
	cmd    *exec.Cmd
	log    string // path of the file with what it logs
	ended  chan error
}

// startProxy returns when haproxy listens.
func startProxy(ctx context.Context, file, settings string) (*haproxy, error) {
	const startWithin = 10 * time.Second
	p := &haproxy{socket: file + ".sock", log: file + ".log", ended: make(chan error, 1)}
	text := fmt.Sprintf("global\n    stats socket %s level admin\n    log stderr format iso local0 info\n%s", p.socket, settings)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return nil, err
	}
	// -db: it stays in the foreground.
	p.cmd = exec.Command("haproxy", "-db", "-f", file)
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close() // haproxy has its own copy
	p.cmd.Stderr = log
	if err := p.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the load balancer (to install it, run: test/scripts/setup/tools.sh haproxy): %w", err)
	}
	go func() { p.ended <- p.cmd.Wait() }()
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		if _, err := p.tell("show info"); err == nil {
			return p, nil
		}
		select {
		case err := <-p.ended:
			said, _ := os.ReadFile(p.log)
			return nil, fmt.Errorf("haproxy: %w: %s", err, said)
		case <-ctx.Done():
			return nil, errors.Join(fmt.Errorf("haproxy does not answer at %s: %w", p.socket, ctx.Err()), p.end())
		case <-tick.C:
		}
	}
}

// end ends haproxy with all its connections.
func (p *haproxy) end() error {
	if err := p.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("end haproxy: %w", err)
	}
	<-p.ended
	return nil
}

// add fills a slot. The instance is unhealthy until it has passed the check.
func (p *haproxy) add(slot int, address string) error {
	for _, backend := range []string{"checked", "all"} {
		server := fmt.Sprintf("%s/i%d", backend, slot+1)
		commands := []string{"set server " + server + " addr " + address, "set server " + server + " state ready"}
		if backend == "checked" {
			commands[1] += "; set server " + server + " health down"
		}
		for _, c := range commands {
			if said, err := p.tell(c); err != nil {
				return err
			} else if said != "" && !strings.Contains(said, "changed") {
				return fmt.Errorf("haproxy refuses %q: %s", c, said)
			}
		}
	}
	return nil
}

// remove empties a slot: the instance gets no more connections and keeps those that it has.
func (p *haproxy) remove(slot int) error {
	for _, backend := range []string{"checked", "all"} {
		if said, err := p.tell(fmt.Sprintf("set server %s/i%d state maint", backend, slot+1)); err != nil {
			return err
		} else if said != "" {
			return fmt.Errorf("haproxy can't remove an instance: %s", said)
		}
	}
	return nil
}

// healthy says whether the instance in a slot gets connections.
func (p *haproxy) healthy(slot int) (bool, error) {
	said, err := p.tell("show stat checked 4 -1") // 4: only servers
	if err != nil {
		return false, err
	}
	rows, err := csv.NewReader(strings.NewReader(strings.TrimPrefix(said, "# "))).ReadAll()
	if err != nil {
		return false, fmt.Errorf("read haproxy's answer: %w", err)
	}
	for _, row := range rows {
		field := map[string]string{}
		for i, name := range rows[0] {
			field[name] = row[i]
		}
		if field["svname"] == fmt.Sprintf("i%d", slot+1) {
			return strings.HasPrefix(field["status"], "UP"), nil
		}
	}
	return false, fmt.Errorf("haproxy knows no server %d", slot+1)
}

// tell sends a command to haproxy's socket and gives its answer.
func (p *haproxy) tell(command string) (string, error) {
	conn, err := net.DialTimeout("unix", p.socket, time.Second)
	if err != nil {
		return "", fmt.Errorf("reach haproxy: %w", err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return "", err
	}
	if _, err := io.WriteString(conn, command+"\n"); err != nil {
		return "", fmt.Errorf("tell haproxy %q: %w", command, err)
	}
	answer, err := io.ReadAll(conn)
	if err != nil {
		return "", fmt.Errorf("tell haproxy %q: %w", command, err)
	}
	return strings.TrimSpace(string(answer)), nil
}
