package cluster

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"ecs/control/api/route"
	"ecs/proto/api"
)

// Backups saves the cluster; see backups.Service.
type Backups interface {
	Send(ctx context.Context, open func() io.Writer) error
	Take(ctx context.Context) (api.Backup, error)
	Check(ctx context.Context, verify bool) *api.Backups
	Remove(ctx context.Context, choice api.BackupChoice) (api.RemovedBackups, error)
}

// snapshot serves POST /v2/cluster/snapshot.
func (h *Resource) snapshot(w http.ResponseWriter, r *route.Request) error {
	begun := false
	err := h.Backups.Send(r.Context(), func() io.Writer {
		begun = true
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Content-Disposition", `attachment; filename="ecs.snapshot"`)
		w.WriteHeader(http.StatusOK)
		return w
	})
	if err == nil {
		h.Cluster.BackedUp()
	} else if begun { // The snapshot ends with a checksum, so a reader can tell that it is not complete.
		panic(http.ErrAbortHandler)
	}
	return err
}

// backUp serves POST /v2/cluster/backups.
func (h *Resource) backUp(w http.ResponseWriter, r *route.Request) error {
	r.RemoveDeadline()
	made, err := h.Backups.Take(r.Context())
	if err != nil {
		return err
	}
	r.Details = []slog.Attr{slog.String("backup", made.ID)}
	return route.WriteJSON(w, http.StatusOK, made)
}

// checkBackups serves GET /v2/cluster/backups.
func (h *Resource) checkBackups(w http.ResponseWriter, r *route.Request) error {
	verify, err := r.Bool("verify")
	if err != nil {
		return err
	}
	r.RemoveDeadline()
	return route.WriteJSON(w, http.StatusOK, h.Backups.Check(r.Context(), verify))
}

// removeBackups serves DELETE /v2/cluster/backups.
func (h *Resource) removeBackups(w http.ResponseWriter, r *route.Request) error {
	choice, err := backupChoiceOf(r)
	if err != nil {
		return err
	}
	r.RemoveDeadline()
	r.Details = []slog.Attr{slog.Any("choice", choice)}
	removed, err := h.Backups.Remove(r.Context(), choice)
	if err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, removed)
}

func backupChoiceOf(r *route.Request) (choice api.BackupChoice, err error) {
	if ids := r.Query.Get("ids"); ids != "" {
		choice.IDs = strings.Split(ids, ",")
	}
	if before := r.Query.Get("before"); before != "" {
		if choice.Before, err = time.Parse(time.RFC3339, before); err != nil {
			return choice, route.BadParameter("before", "must be a time such as 2026-12-20T21:25:05Z")
		}
	}
	if choice.Missing, err = r.Bool("missing"); err != nil {
		return choice, err
	}
	if choice.DryRun, err = r.Bool("dry_run"); err != nil {
		return choice, err
	}
	if len(choice.IDs) == 0 && choice.Before.IsZero() && !choice.Missing {
		return choice, route.BadParameter("ids", "is required unless before or missing selects the backups")
	}
	return choice, nil
}
