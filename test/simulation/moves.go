package simulation

import (
	"fmt"

	"ecs/agent"
	"ecs/agent/runtime/fake"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// BeginLeave has the agent leave, and does not wait for that. The cause is nil for a plain stop; see agent.Agent.Run.
func (a *Agent) BeginLeave(cause error) { a.cancel(cause) }

// Status returns the status of the agent's last process.
func (a *Agent) Status() agent.Status { return a.agent.Status() }

// Engine returns the agent's engine.
func (a *Agent) Engine() *fake.Engine { return a.engine }

// AskToMove asks the leader in the agent's name to move a sandbox.
func (a *Agent) AskToMove(id task.AttemptID) error {
	conn, err := dialer(a.host)(fmt.Sprintf("%s:%d", a.c.Leader().Name(), rpcPort))
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = rpc.NewMovesClient(conn).Move(a.c.ctx, &ecsv1.MoveRequest{Token: wire.FromAttemptID(id)})
	return err
}
