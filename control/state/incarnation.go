package state

// IncarnationID identifies the history of a replicated state: the cluster and its last
// recovery.
type IncarnationID struct{ Cluster, Recovery string }

// IncarnationID returns which cluster the snapshot belongs to, and which recovery of it. It is
// empty before the cluster has an identity.
func (sn *Snapshot) IncarnationID() IncarnationID {
	return IncarnationID{Cluster: sn.cluster, Recovery: sn.recovery}
}

// Foreign reports whether two states have different histories. A state that has no
// identity yet is never foreign, because it is about to receive one.
func (id IncarnationID) Foreign(other IncarnationID) bool {
	return id.Cluster != "" && other.Cluster != "" && id != other
}

// CopyOf returns the identity of the cluster from whose backup this one was restored for a drill, or ""
// if this cluster is no copy.
func (sn *Snapshot) CopyOf() string { return sn.copyOf }
