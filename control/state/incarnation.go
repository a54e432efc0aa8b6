package state

// IncarnationID identifies the history of a replicated state: the cluster and its last
// recovery.
type IncarnationID struct{ Cluster, Recovery string }

// IncarnationID returns which cluster the snapshot belongs to, and which recovery of it. It is
// empty before the cluster has an identity.
func (sn *Snapshot) IncarnationID() IncarnationID {
	return IncarnationID{Cluster: sn.cluster, Recovery: sn.recovery}
}

// Foreign reports whether two states have different histories. A state without an
// identity is foreign to none: it is about to receive one.
func (l IncarnationID) Foreign(other IncarnationID) bool {
	return l.Cluster != "" && other.Cluster != "" && l != other
}
