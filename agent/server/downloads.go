package server

import (
	"context"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// Downloads tells control nodes how far the agent's image downloads have got. It implements rpc.DownloadsServer.
type Downloads struct {
	rpc.UnimplementedDownloadsServer
	awaited func() map[task.AttemptID]task.Download
}

// NewDownloads returns a server that lists image downloads. The function awaited must return, for each attempt, the
// download that the attempt is waiting for.
func NewDownloads(awaited func() map[task.AttemptID]task.Download) *Downloads {
	return &Downloads{awaited: awaited}
}

// List returns the attempts that wait for the download of their image.
func (s *Downloads) List(context.Context, *ecsv1.DownloadsRequest) (*ecsv1.DownloadsAnswer, error) {
	response := new(ecsv1.DownloadsAnswer)
	for id, d := range s.awaited() {
		download := &ecsv1.AwaitedDownload{Token: wire.FromAttemptID(id), Done: d.Done, Total: d.Total}
		response.Downloads = append(response.Downloads, download)
	}
	return response, nil
}
