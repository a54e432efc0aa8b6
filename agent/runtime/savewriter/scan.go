package savewriter

import "context"

// scan calls visit for each entry of the layer. It checks the limits on paths and sizes without reading any file's
// content.
//
// A hard link cannot point into another layer. If a file has several hard links, the layer must therefore contain all
// of them. If some are not among the changed files, scan finds them, tells w to include them in later walks, and
// returns true. It does not call visit for those added links.
func scan(ctx context.Context, w *walker, visit func(*entry) error) (included bool, err error) {
	var size total
	var linked links
	err = w.walk(ctx, w.from.Upper, func(e *entry) error {
		first, err := linked.note(e)
		if err == nil {
			err = visit(e)
		}
		if err != nil {
			return err
		}
		if e.isRegular() && first == "" {
			return size.add(e, e.stat.Size)
		}
		return size.add(e, 0)
	})
	if err != nil || w.from.Upper == nil || !linked.incomplete() {
		return false, err
	}
	// The changed files include only some of a file's hard links, so search the whole file system for the others. This
	// is rare. It happens if the container has renamed a directory of the image. The files in that directory then count
	// as changed, but their hard links in other directories do not.
	return true, w.walk(ctx, nil, func(e *entry) error {
		if !linked.lacksNames(e) {
			return nil
		}
		return linked.charge(w.include(e.path))
	})
}
