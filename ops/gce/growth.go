package gce

import "context"

// canGrowFile is an object in the control bucket. It exists only while the leading Scaler can add an
// agent. Without it, control nodes tell callers at once that the cluster is full.
const canGrowFile = "scaler-can-grow"

// canGrow reports whether more agents may work soon than do now. Those that start or leave do not
// count against the limit, because they will work, or be taken back or replaced.
func canGrow(agents []*agent, limit int) bool {
	return count(agents, func(a *agent) bool { return a.works() && !a.Leaving }) < limit
}

func (store *objectStore) canGrow(ctx context.Context) (bool, error) {
	text, err := store.read(ctx, store.d.controlBucket(), canGrowFile)
	return text != nil, err
}

func (store *objectStore) setCanGrow(ctx context.Context, can bool) error {
	if could, err := store.canGrow(ctx); err != nil || could == can {
		return err
	}
	if can {
		return store.put(ctx, store.d.controlBucket(), canGrowFile, []byte("true"))
	}
	return store.remove(ctx, store.d.controlBucket(), canGrowFile)
}
