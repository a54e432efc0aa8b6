package settings

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"

	"ecs/control/state"
	"ecs/internal/objectstore/location"
	"ecs/internal/task"
	"ecs/internal/text"
)

// Change sets cluster-wide values atomically. A nil value unsets a setting, so that the local values apply again. The parameter by names the
// requesting API key. A refusal is a *task.Error. This node's state must be up to date.
func (s *Source) Change(ctx context.Context, values map[string]*string, by string) error {
	sn := s.cfg.State.Snapshot()
	if sn.LogVersion() < state.LogVersionSettings {
		return state.ErrLogVersionPending("changing a setting of the cluster")
	}
	cmd, err := s.command(ctx, sn.Settings(), values)
	if errors.As(err, new(*task.Error)) {
		return err
	} else if err != nil {
		return &task.Error{Code: task.CodeBadRequest, Message: "nothing was changed: " + err.Error()}
	}
	if _, set := cmd.Set["max_key_life"]; set && sn.LogVersion() < state.LogVersionKeyLifetimes {
		return state.ErrLogVersionPending("the setting max_key_life") // it would prevent the creation of any key
	}
	if _, set := cmd.Set["max_default_pauses"]; set && sn.LogVersion() < state.LogVersionDefaultPauses {
		return state.ErrLogVersionPending("the setting max_default_pauses")
	}
	cmd.By = by
	if slices.Contains(cmd.Unset, "audit_log") { // the request's usual audit record is written after the file is closed
		s.cfg.Audit.Note(ctx, "unsetting the audit log", slog.String("who", by))
	}
	return s.cfg.State.Change(ctx, cmd, "change the settings")
}

// command validates a change, and returns it as a command with canonical names and values.
func (s *Source) command(ctx context.Context, now *state.Settings, values map[string]*string) (state.ChangeSettings, error) {
	cmd := state.ChangeSettings{Set: make(map[string]string)}
	after, named := &state.Settings{Set: make(map[string]state.Setting), Local: now.Local}, make(map[string]bool)
	maps.Copy(after.Set, now.Set)
	for _, given := range slices.Sorted(maps.Keys(values)) {
		name := fileName(given)
		if err := checkName(name); err != nil {
			return cmd, err
		}
		if named[name] {
			return cmd, fmt.Errorf("%s is given twice", name)
		}
		if named[name] = true; values[given] == nil {
			delete(after.Set, name)
			cmd.Unset = append(cmd.Unset, name)
		} else {
			after.Set[name] = state.Setting{Value: *values[given]}
		}
	}
	_, texts, err := parse(s.merged(after.Set))
	if err == nil && named["audit_log"] && texts["audit_log"] != s.cfg.Local["audit_log"] {
		err = checkAuditPath(texts["audit_log"])
	}
	if err == nil && named["object_store"] {
		texts["object_store"], err = s.checkStore(ctx, after, texts["object_store"])
	}
	for name := range named {
		if _, set := after.Set[name]; set {
			cmd.Set[name] = texts[name]
		}
	}
	return cmd, err
}

// checkStore calls Config.CheckStore, and also refuses to let the nodes use different stores. It returns the URL completed from this node's
// environment variables, so that all nodes use the same store.
func (s *Source) checkStore(ctx context.Context, after *state.Settings, url string) (string, error) {
	if differing := s.differing(after, s.nodes(after), "object_store"); differing != nil {
		return "", fmt.Errorf("the control nodes would use different object stores (%s): make their files equal first", listValues(differing))
	}
	if url != "" {
		at, err := location.Resolve(url, os.Getenv)
		if err != nil {
			return "", fmt.Errorf("object_store: %w", err)
		}
		url = at.String()
	}
	return url, s.cfg.CheckStore(ctx, url)
}

func checkName(name string) error {
	switch table[name] {
	case atOnce:
		return nil
	case atStart:
		return fmt.Errorf("%s is read only when a control node starts, because a wrong value could lock you out: change it in the file of each one", name)
	}
	if meant := text.Similar(name, Names()); meant != "" {
		return fmt.Errorf("%q is not a setting of the whole cluster; did you mean %s?", name, meant)
	}
	return fmt.Errorf("%q is not a setting of the whole cluster; `ecsctl cluster settings` lists them", name)
}
