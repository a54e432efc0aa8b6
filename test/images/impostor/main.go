// Command impostor runs in a test's container, and tries to take the place of the helper at the agent's
// socket. It waits until that socket exists, sends a wrong nonce, and ends when the agent closes the
// connection. It prints how many bytes it has received.
package main

import (
	"fmt"
	"io"
	"net"

	"ecs/agent/runtime/container/initwire"
)

func main() {
	for {
		conn, err := net.Dial("unix", initwire.Dir+"/"+initwire.HelperSocket)
		if err != nil {
			continue
		}
		fmt.Fprintf(conn, "%064d", 0)
		n, _ := io.Copy(io.Discard, conn) // a reset is a refusal too
		fmt.Println(n)
		return
	}
}
