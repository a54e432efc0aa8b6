// Package fence ends containers from outside: it has the cgroup and the deadline of every
// attempt, and kills all processes of the cgroup at the deadline, until it is empty. It
// needs neither the agent nor the engine, and works if both are down.
//
// The server is a separate process (ecs-fence), so that it continues if the agent ends.
// It stores its entries in files, so that it can be restarted too. Client is the agent's
// side.
//
// The protocol is JSON, one value per line, over a unix socket that only root may use.
// Deadlines are absolute times of CLOCK_BOOTTIME, so neither a delay of the message nor a
// suspended machine changes them.
//
// # Guarantees
//
//   - A program starts only after the fence has confirmed its deadline.
//   - A program cannot escape by forking quickly, by being stopped or frozen, or by having too little CPU time to exit.
//     With cgroup v1 the fence freezes the cgroup while it kills, and with cgroup v2 it kills the cgroup as a whole. It
//     also lifts the CPU limit, and raises a small CPU weight.
//   - A restarted fence gives the agent startGrace to send renewed deadlines, and then kills the overdue containers.
//   - The fence has real-time priority and locked memory, and the kernel kills it last when memory runs out. With two
//     busy processes for every CPU, it kills a program 2 to 20 ms after the deadline.
//   - The agent takes no new tasks while the fence does not respond, cannot write its files, or has been trying for 5 s
//     to kill a program.
//   - The fence refuses to watch a root cgroup, or a cgroup that contains the host's PID 1, the fence or the agent.
//
// A renewed lease takes up to a second to reach the fence. A warm container starts its program meanwhile, under the
// earlier deadline that the fence has confirmed. If the agent crashes during that second, the fence may kill the
// program up to 6 s before the renewed deadline, but never in the program's first 2 s.
package fence
