package api

// Times are the durations of a task's steps in milliseconds. A step that the answering
// node cannot know is nil.
type Times struct {
	Accepted  *float64 `json:"accepted_ms,omitempty"`  // request read until proposed
	Committed *float64 `json:"committed_ms,omitempty"` // proposed until committed
	Earlier   *float64 `json:"earlier_ms,omitempty"`   // earlier attempts, and their waits for a node or a resume
	Backoff   *float64 `json:"backoff_ms,omitempty"`   // pauses before retries
	Queued    *float64 `json:"queued_ms,omitempty"`    // until a node was chosen
	Placed    *float64 `json:"placed_ms,omitempty"`    // until the placement was committed
	Assigned  *float64 `json:"assigned_ms,omitempty"`  // until the attempt was sent to the agent
	Image     *float64 `json:"image_ms,omitempty"`     // credentials check and pull
	Create    *float64 `json:"create_ms,omitempty"`    // container created
	Start     *float64 `json:"start_ms,omitempty"`     // until the program ran
	Run       *float64 `json:"run_ms,omitempty"`       // the program itself
	Output    *float64 `json:"output_ms,omitempty"`    // from its end until all output and files were kept
	Reported  *float64 `json:"reported_ms,omitempty"`  // until the result was sent
	Recorded  *float64 `json:"recorded_ms,omitempty"`  // until the result was committed
	Transfer  *float64 `json:"transfer_ms,omitempty"`  // between the clocks of two machines
	Answered  *float64 `json:"answered_ms,omitempty"`  // until the answer was written
	Total     *float64 `json:"total_ms,omitempty"`

	// Unreported is the time of a last attempt whose steps no agent has reported, for example because its node was lost.
	// The steps from Image to Reported are 0 then.
	Unreported *float64 `json:"unreported_ms,omitempty"`
}
