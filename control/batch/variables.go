package batch

import (
	"cmp"
	"strconv"

	"ecs/control/state"
	"ecs/internal/task"
)

// cachedPieces is for how many pieces a node remembers the original indexes, which take up to 4 KiB for each.
const cachedPieces = 1024

// pieceKey names a piece by its batch and its first item.
type pieceKey struct {
	batch task.ID
	first int
}

// Variables returns the variables that tell the program of an item which one it is. In a retry they are those of the first
// batch, so that a program that chooses its work by them does the same work again. They are in no record, where they
// would take memory.
func (s *Service) Variables(sn *state.Snapshot, b *state.Batch, item task.ID) ([]string, error) {
	index, _ := b.IndexOf(item)
	index, err := s.OriginalIndex(b, index)
	if err != nil {
		return nil, err
	}
	variables := []string{"ECS_ITEM_INDEX=" + strconv.Itoa(index)}
	if count := originalItems(sn, b); count > 0 {
		variables = append(variables, "ECS_ITEM_COUNT="+strconv.Itoa(count))
	}
	return variables, nil
}

// originalItems returns how many items the first batch had, or 0 if an earlier release has made a retry, and the batch
// before that is gone.
func originalItems(sn *state.Snapshot, b *state.Batch) int {
	for b.OriginalItems == 0 && b.RetryOf != "" {
		if b = sn.Batch(b.RetryOf); b == nil {
			return 0
		}
	}
	return cmp.Or(b.OriginalItems, b.Items)
}

// OriginalIndex returns Item.Original, without opening a piece for each item.
func (s *Service) OriginalIndex(b *state.Batch, index int) (int, error) {
	if b.RetryOf == "" {
		return index, nil
	}
	items := s.Items(b)
	key := pieceKey{b.ID(), b.Pieces[max(0, items.pieceOf(index))].First}
	skipped, known := s.skipped.Get(key)
	if !known {
		if _, err := items.Get(index); err != nil {
			return 0, err
		}
		skipped = make([]uint32, len(items.open))
		for i, m := range items.open {
			skipped[i] = m.GetSkipped()
		}
		s.skipped.Add(key, skipped)
	}
	return index + int(skipped[index-key.first]), nil
}
