package sandbox

// StartError says why a Launcher has no running sandbox to return. Each protocol has its own messages for it.
type StartError struct {
	Cause  Cause
	Detail string // may be empty
	// Repeatable is true if retrying the request cannot create a second sandbox. Only Launcher.Await sets it.
	Repeatable bool
	WaitedLong bool // the wait for room has taken nearly all of StartWithin
}

// Error returns the cause and its detail.
func (e *StartError) Error() string { return string(e.Cause) + ": " + e.Detail }

// Cause is the kind of a StartError.
type Cause string

// These are the causes of a StartError.
const (
	ClusterFull    Cause = "the cluster is full"
	NoMachineYet   Cause = "no new machine is ready yet"
	NoSuitableNode Cause = "no node has what the sandbox needs"
	NodeFailed     Cause = "the node has failed to start the sandbox"
	SourceDown     Cause = "a registry or the object store is not available"
	CeilingReached Cause = "the owner has reached a quota"
	NoImage        Cause = "the image cannot be pulled"
	Ended          Cause = "the sandbox has ended"
	NotReady       Cause = "the start command of the template has failed"
	NotReadyAgain  Cause = "the start command of the template has failed in a new container"
	SlowStart      Cause = "the start takes too long"
	SlowResume     Cause = "the resume takes too long"
	StillPaused    Cause = "the resume has failed"
)

func (c Cause) isClustersFault() bool {
	return c == ClusterFull || c == NoMachineYet || c == NoSuitableNode || c == NodeFailed || c == SourceDown
}
