package codec

import (
	"ecs/control/codec/strictjson"
	"ecs/control/state"
	"ecs/proto/api"
)

// minRate is a little less than one start a day.
const minRate = 0.00001

// parseRate reads the rate of a batch, or returns 0.
func parseRate(o *strictjson.Fields) float64 { return o.Decimal("rate", minRate, api.MaxBatchItems) }

// parseHalt reads a batch's rule for halting, or returns the zero value.
func parseHalt(o *strictjson.Fields) state.Halt {
	h := o.Object("halt")
	if h == nil {
		return state.Halt{}
	}
	defer h.Done()
	if (h.Member("failures") == nil) == (h.Member("percent") == nil) {
		h.Faults.Add(h.Pointer, "", `needs either failures or percent, as in {"failures":3} or {"percent":10}`)
	}
	failures, _ := h.Count("failures", 1, api.MaxBatchItems)
	return state.Halt{Failures: int(failures), Percent: h.Decimal("percent", 100.0/api.MaxBatchItems, 100), Now: h.Bool("now")}
}

func renderHalt(h state.Halt) *api.BatchHalt {
	if h == (state.Halt{}) {
		return nil
	}
	return new(api.BatchHalt(h))
}
