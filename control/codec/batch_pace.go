package codec

import (
	"strconv"

	"ecs/control/codec/strictjson"
	"ecs/control/state"
	"ecs/proto/api"
)

// minRate is a little less than one start a day.
const minRate = 0.00001

// parseRate reads the rate of a batch, or returns 0.
func parseRate(o *strictjson.Fields) float64 { return o.Decimal("rate", minRate, api.MaxBatchItems) }

// ParseBatchUpdate parses the body of POST /v2/batches/{id}/update. The command lacks its batch.
func ParseBatchUpdate(body []byte) (cmd state.UpdateBatch, err error) {
	err = strictjson.Parse(body, func(o *strictjson.Fields) {
		parallel, _ := o.Count("parallel", 1, api.MaxBatchParallel)
		cmd.Parallel = int(parallel)
		if rate := o.Take("rate"); rate != nil {
			cmd.Rate = new(float64)
			if n, err := strconv.ParseFloat(rate.Text, 64); rate.Kind != strictjson.Number || err != nil || n != 0 {
				*cmd.Rate = parseRate(o)
			}
		}
		if o.Take("paused") != nil {
			cmd.Paused = new(o.Bool("paused"))
		}
		if o.Member("parallel") == nil && cmd.Rate == nil && cmd.Paused == nil {
			o.Faults.Add("", "", `changes nothing; give parallel, rate or paused, as in {"rate":0} to remove the rate`)
		}
	})
	return cmd, err
}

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
