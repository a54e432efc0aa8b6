package state

// Incarnation identifies the history of a replicated state: the cluster and its last
// recovery.
type Incarnation struct{ Cluster, Recovery string }

// Incarnation returns which cluster the snapshot belongs to, and which recovery of it. It is
// empty before the cluster has an identity.
func (sn *Snapshot) Incarnation() Incarnation {
	return Incarnation{Cluster: sn.cluster, Recovery: sn.recovery}
}

// Foreign reports whether two states have different histories. A state without an
// identity is foreign to none: it is about to receive one.
func (l Incarnation) Foreign(other Incarnation) bool {
	return l.Cluster != "" && other.Cluster != "" && l != other
}
