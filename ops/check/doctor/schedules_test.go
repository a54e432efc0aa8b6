package doctor

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"ecs/proto/api"
)

func TestSchedulesThatNeedAttentionAreNamed(t *testing.T) {
	stopped := api.Schedule{Name: "prices", Attention: &api.ScheduleAttention{Reason: api.ScheduleStopped, Cause: "no key"}}
	list := api.ScheduleList{Schedules: append(slices.Repeat([]api.Schedule{stopped}, 12), api.Schedule{Paused: true})}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(list) }))
	defer s.Close()
	client, err := api.New([]string{s.URL}, "k", "s")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	got := schedules(t.Context(), client)
	if len(got) != 11 || got[0].Severity != Warning || !strings.Contains(fmt.Sprint(got[0]), "no key") ||
		!strings.Contains(fmt.Sprint(got[10]), "attention: 2") {
		t.Errorf("got %+v", got)
	}
}
