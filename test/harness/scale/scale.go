// Package scale lets a test repeat its work less often in `make test` and CI than in `make test-long`,
// which builds it with the tag long.
package scale

// Of returns the count for this build.
func Of[T any](usual, long T) T {
	if isLong {
		return long
	}
	return usual
}
