package task

// Limits on the files that are kept for a task. The files come from an untrusted program,
// so everything about them is limited.
const (
	MaxOutputPaths    = 32
	MaxOutputPath     = 1 << 10  // bytes of one path
	MaxOutputsBytes   = 64 << 20 // of the tar, unless the cluster has an object store
	MaxOutputsEntries = 1 << 16  // files, directories and links in it
	MaxStoredEntries  = 1 << 20  // the same if the cluster has an object store
	MaxLeftOut        = 16       // names of files that did not fit into it
	MaxLeftOutPath    = 256      // bytes of one of these names
)

// Outputs describes the files that a task left. They are one tar, in the object store or in the
// spool of the node that ran the task. The replicated state holds none of their content.
type Outputs struct {
	Bytes   int64 // of the tar
	SHA256  [32]byte
	Entries int
	// Truncated: the files exceeded the limits, so not all of them are kept.
	Truncated bool
	Missing   []int  // indexes of the Spec.Outputs that did not exist
	Lost      string // why there is no tar; empty: there is one
	// LeftOut lists the first files that did not fit. LeftOutCount counts all that are known.
	LeftOut      []LeftOut
	LeftOutCount int
	Stored       string // the name of the tar in the object store, or empty
}

// LeftOut is a file that is not kept because it did not fit.
type LeftOut struct {
	Path  string // in the container; a long one begins with "..."
	Bytes int64  // 0: unknown
}

// Stream returns the size and hash of the tar as a Stream without a Head. If there are no
// outputs it is empty.
func (o *Outputs) Stream() *Stream {
	if o == nil {
		return &Stream{}
	}
	return &Stream{Bytes: o.Bytes, Kept: o.Bytes, SHA256: o.SHA256, Truncated: o.Truncated, Stored: o.Stored}
}
