package gce

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// Rollout is an unfinished change of the agents' template to one with a Setup, which may fail.
type Rollout struct {
	From  string    `json:"from"`  // the template before
	Began time.Time `json:"began"` // it tells the attempts with one template apart
}

// haltFile is the object in the control bucket with the last Halt. It is not a part of the Scale,
// because the Scaler and the operator would overwrite each other's changes.
const haltFile = "scaler-halt.json"

// Halt is the end of a Rollout at its first failed machine. From then on the Scaler replaces no working
// agent, and makes new ones from the template before.
type Halt struct {
	Began   time.Time     `json:"began"` // of the Rollout
	Time    time.Time     `json:"time"`
	Failure *SetupFailure `json:"failure"`
}

// Error implements error.
func (h *Halt) Error() string {
	return "the upgrade has stopped, and new agents are made as before it, because " + h.Failure.Error()
}

// summary describes the halt in one line, for `ecsctl doctor`. It returns nil for nil.
func (h *Halt) summary() *ScalerError {
	if h == nil {
		return nil
	}
	text := fmt.Sprintf("the upgrade has stopped at %s. `ecsctl dep inspect` shows why, and "+
		"`ecsctl dep upgrade` continues", h.Failure.Machine)
	return &ScalerError{Time: h.Time, Text: text}
}

// inUse returns the template of new agents.
func (s *Scale) inUse() string {
	if s.Halt != nil {
		return s.Rollout.From
	}
	return s.Template
}

// least returns the minimum. A rollout needs one agent, or it could end without having tried the setup.
func (s *Scale) least() int {
	if s.Rollout != nil && s.Halt == nil {
		return min(max(s.Min, 1), s.Max)
	}
	return s.Min
}

// rollOut changes the template, or begins another attempt with the same one.
func (s *Scale) rollOut(template string, setup Setup) {
	from := s.inUse()
	if s.Rollout != nil && s.Halt == nil {
		switch template {
		case s.Template: // The rollout goes on.
			return
		case s.Rollout.From: // It is reverted, so its own template is nothing to fall back on.
			from = template
		}
	}
	s.Template, s.Rollout, s.Halt = template, nil, nil
	if from != template && (setup.GVisor || setup.Script != "") {
		s.Rollout = &Rollout{From: from, Began: time.Now()}
	}
}

// readHalt sets the Halt of the scale's rollout, if there is one.
func (store *objectStore) readHalt(ctx context.Context, s *Scale) error {
	if s.Rollout == nil {
		return nil
	}
	text, err := store.read(ctx, store.d.controlBucket(), haltFile)
	if h := new(Halt); json.Unmarshal(text, h) == nil && h.Failure != nil && h.Began.Equal(s.Rollout.Began) {
		s.Halt = h
	}
	return err
}

// guard halts a rollout if a new agent has failed, or has not joined in time. A script that breaks the
// network may leave no report.
func (s *Scaler) guard(ctx context.Context, scale *Scale, agents []*agent) error {
	for _, a := range agents {
		if scale.Rollout == nil || scale.Halt != nil || !a.of(scale.Template) {
			continue
		}
		if a.failure == nil && a.node == nil && !a.Leaving && a.broken(time.Now()) {
			a.failure = &SetupFailure{Machine: a.Name, Reason: fmt.Sprintf("it has not joined within %s", faultyFor+setupLimit)}
		}
		if a.failure != nil {
			scale.Halt = &Halt{Began: scale.Rollout.Began, Time: time.Now(), Failure: a.failure}
			text, err := json.Marshal(scale.Halt)
			if err == nil {
				err = s.store.put(ctx, s.store.d.controlBucket(), haltFile, text)
			}
			if err != nil {
				return err
			}
		}
	}
	for _, a := range agents {
		a.current = a.current || scale.Halt != nil
		a.futile = a.failure != nil && a.silent() && !a.of(scale.inUse())
	}
	return nil
}
