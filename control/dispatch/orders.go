package dispatch

import (
	"context"
	"slices"
	"time"

	"ecs/internal/task"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

// orderKey identifies an order by the receiving agent and the output.
type orderKey struct {
	node      task.NodeID
	attemptID task.AttemptID
}

// order is an order to copy an output that the agent has not answered yet.
type order struct {
	*outputMove
	to      *session
	due     time.Time
	overdue bool
}

// backoff is how long an agent gets no orders.
type backoff struct {
	until  time.Time
	pauses wait.Backoff
}

// spoolShare is one owner's part of an agent's spool. A spool that is full for one owner may still
// have space for another that holds less.
type spoolShare struct {
	node  task.NodeID
	owner string
}

// spoolFull describes an agent that had no space for an output of one owner.
type spoolFull struct {
	least int64 // size of the smallest output that did not fit
	free  int64 // free bytes that the agent had reported
}

// excludes reports whether an order for so many bytes would fail again.
func (f spoolFull) excludes(size, free int64) bool {
	return f.least > 0 && size >= f.least && (free < size || free <= f.free)
}

// sendOrders orders agents to copy the queued outputs, within the limits.
func (h *handover) sendOrders(ctx context.Context) error {
	for i := 0; i < min(len(h.queue), lookAhead) && h.ordersInTime < ordersAtOnce; {
		p := h.queue[i]
		to, later := h.receiver(p)
		if to == nil && later {
			i++
			continue
		}
		h.dequeue(p)
		if to == nil {
			h.giveUp(p)
			continue
		}
		if err := h.order(ctx, p, to); err != nil {
			return err
		}
	}
	return nil
}

func (h *handover) dequeue(p *outputMove) {
	if at := slices.Index(h.queue, p); at >= 0 {
		h.queue = slices.Delete(h.queue, at, at+1)
	}
	p.queued = false
}

// order orders one agent to copy one output.
func (h *handover) order(ctx context.Context, p *outputMove, to *session) error {
	grant := &ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Grant{Grant: &ecsv1.Grant{Token: p.take.GetToken(), Node: string(to.node)}}}
	if err := h.from.send(ctx, grant); err != nil {
		return err
	}
	if !to.trySend(&ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Take{Take: p.take}}) {
		h.backOff(to.node)
		h.enqueue(p)
		return nil
	}
	o := &order{outputMove: p, to: to, due: time.Now().Add(orderWithin + time.Duration(p.size/minRate)*time.Second)}
	h.orders[orderKey{to.node, p.attemptID}] = o
	h.reviewBy(o.due)
	p.asked[to.node] = true
	p.openOrders++
	h.ordersInTime++
	h.ordersOf[to.node]++
	h.assignedBytes[to.node] += p.size
	return nil
}

// end removes an order that has ended.
func (h *handover) end(o *order) {
	delete(h.orders, orderKey{o.to.node, o.attemptID})
	o.openOrders--
	h.ordersOf[o.to.node]--
	if !o.overdue {
		h.ordersInTime--
	}
	h.assignedBytes[o.to.node] -= o.size
}

// review queues an output again if its order is overdue or the receiver's session has ended.
func (h *handover) review() {
	now := time.Now()
	for _, o := range h.orders {
		switch {
		case wait.IsClosed(o.to.done):
			h.end(o)
			h.backOff(o.to.node)
			o.failed[o.to.node]++
			h.enqueue(o.outputMove)
		case o.overdue:
		case now.Before(o.due):
			h.reviewBy(o.due)
		default:
			o.overdue = true
			h.ordersInTime--
			o.failed[o.to.node]++
			h.enqueue(o.outputMove)
		}
	}
}

// handleAnswers handles the answers that have arrived.
func (h *handover) handleAnswers() {
	h.lead.mu.Lock()
	answers := h.answers
	h.answers = map[orderKey]*ecsv1.Taken{}
	h.lead.mu.Unlock()
	for key, answer := range answers {
		h.answered(key, answer)
	}
}

// answered handles one answer. It may arrive after its order was overdue, or after the
// session has ended on which the order was sent.
func (h *handover) answered(key orderKey, a *ecsv1.Taken) {
	p, o := h.open[key.attemptID], h.orders[key]
	if p == nil {
		h.lead.dropCopy(key.node, key.attemptID) // another agent holds the output by now
		return
	}
	if a.GetProblem() == "" {
		h.accepted(key.node, p, o)
		return
	}
	delete(p.asked, key.node)
	h.cfg.Logger.Info("output not copied", "task", p.attemptID.Task, "attempt", p.attemptID.Attempt, "from", h.from.node, "by", key.node, "err", a.GetProblem())
	if o == nil {
		return // another agent was asked in the meantime
	}
	h.end(o)
	p.failed[key.node]++
	switch {
	case a.GetGone():
		p.missing = true
	case a.GetFull():
		h.noteFull(o)
	case a.GetBusy():
		h.backOff(key.node)
	default:
		p.failures++
		h.backOff(key.node)
	}
	if p.missing && p.queued {
		h.dequeue(p)
	}
	h.enqueue(p)
}

// accepted records that an agent has copied an output, unless another one did so before.
func (h *handover) accepted(node task.NodeID, p *outputMove, o *order) {
	p.asked[node] = true
	delete(h.backoffs, node)
	if o != nil {
		h.end(o)
	}
	if p.move.To != "" {
		return // this copy is dropped once the other one is recorded
	}
	p.move.To = node
	h.assignedBytes[node] += p.size
	h.dequeue(p)
	h.taken = append(h.taken, p)
}

// backOff delays the next order to an agent.
func (h *handover) backOff(node task.NodeID) {
	now := time.Now()
	p := h.backoffs[node]
	if now.Before(p.until) {
		return
	}
	p.pauses.First, p.pauses.Longest = minBackoff, maxBackoff
	p.until = now.Add(p.pauses.Next())
	h.backoffs[node] = p
}

// noteFull records that an agent had no space for an order's output.
func (h *handover) noteFull(o *order) {
	h.lead.mu.Lock()
	defer h.lead.mu.Unlock()
	share, f := spoolShare{o.to.node, o.take.GetOwner()}, spoolFull{least: o.size, free: o.to.spoolFree}
	if before := h.full[share].least; before > 0 {
		f.least = min(f.least, before)
	}
	h.full[share] = f
}
