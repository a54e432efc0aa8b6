package task

import "time"

// LeaseMargin is how long the leader waits after a lease has ended before it may place
// the next attempt. It covers the time that an engine needs to end a program.
const LeaseMargin = 2 * time.Second
