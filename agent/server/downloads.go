package server

import (
	"context"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// Downloads implements rpc.DownloadsServer.
type Downloads struct {
	rpc.UnimplementedDownloadsServer
	awaited func() map[task.AttemptID]task.Download
}

// NewDownloads serves the downloads that awaited returns.
func NewDownloads(awaited func() map[task.AttemptID]task.Download) *Downloads {
	return &Downloads{awaited: awaited}
}

// List returns the attempts that wait for the download of their image.
func (s *Downloads) List(context.Context, *ecsv1.DownloadsRequest) (*ecsv1.DownloadsAnswer, error) {
	answer := new(ecsv1.DownloadsAnswer)
	for id, d := range s.awaited() {
		answer.Downloads = append(answer.Downloads, &ecsv1.AwaitedDownload{Token: wire.FromAttemptID(id), Done: d.Done, Total: d.Total})
	}
	return answer, nil
}
