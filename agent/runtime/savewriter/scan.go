package savewriter

import "context"

// scan calls visit for each entry of the layer. It checks the limits on paths and sizes without reading any file's
// content.
//
// A hard link cannot point into another layer. If a file has several hard links, the layer must therefore contain all
// of them. If some are not among the changed files, scan finds them, tells w to include them in later walks, and
// returns true. It does not call visit for those added links.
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

// includeOtherNames finds the hard links of changed files that the overlay's upper directory does not list. It makes w
// visit these names in later walks, and reports whether it found any. linked holds the files that w has visited.
//
// A name from the container's image is missing from the upper directory in two cases:
//
//   - The container has changed the file through another name. It may have deleted that name since.
//   - The container has renamed a directory of the image. The files in that directory then count as changed, but their
//     hard links in other directories do not.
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
			// Compare the inode numbers, because the container may have put another file at the image's path.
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
