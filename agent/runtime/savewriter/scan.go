package savewriter

import "context"

// scan calls visit for each entry that a save would write to its image layer. It checks the limits on paths and sizes
// without reading any file's content.
//
// If a changed file has several hard links, the layer must contain all of them, because a hard link cannot point into
// another layer. The walk over the changed files can miss some of these links. scan finds the missing links and adds
// them to later walks of w, but does not call visit for them. It returns true if it has added any.
func scan(ctx context.Context, w *walker, visit func(*entry) error) (included bool, err error) {
	var size layerSize
	var linked links
	err = w.walk(ctx, w.from.Upper, func(e *entry) error {
		first, err := linked.add(e)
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
	if err != nil || w.from.Upper == nil || len(w.from.Links.Layers) == 0 {
		return false, err
	}
	return includeOtherNames(ctx, w, &linked)
}

// includeOtherNames finds files that count as changed although the overlay's upper directory does not list them. These
// are hard links, in the container's image, to a changed file. It adds their paths to the later walks of w, and reports
// whether it found any. The argument linked holds the files that w has already visited.
//
// Suppose that /a/x and /b/y are hard links to one file in the image. /b/y has to be added in two cases:
//
//   - The container has changed the file through /a/x. It may have deleted /a/x since then.
//   - The container has renamed the directory /a. The files in it then count as changed, including x.
func includeOtherNames(ctx context.Context, w *walker, linked *links) (included bool, err error) {
	changed, err := w.from.Links.changed(ctx, linked)
	incomplete := linked.incompleteInodes()
	if err != nil || len(changed)+len(incomplete) == 0 {
		return false, err
	}
	finder := finder{root: w.from.Root}
	defer finder.close()
	err = w.from.Links.each(ctx, func(link imageLink) error {
		if !changed[link.Handle] && !incomplete[link.Inode] {
			return nil
		}
		err := finder.with(link.Path, func(e *entry) error {
			// Check that link.Path still has the same inode as in the image. The container may have replaced the file.
			isChanged := changed[link.Handle] && uint32(e.stat.Ino) == link.Inode
			if !isChanged && !linked.hasUnseenLinks(e) {
				return nil
			}
			included = true
			return linked.charge(w.include(e.path))
		})
		if isMissing(err) {
			return nil
		}
		return err
	})
	return included, err
}
