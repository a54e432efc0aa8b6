package batch

import (
	"bytes"
	"cmp"
	"compress/flate"
	"context"
	"fmt"
	"io"
	"sort"
	"strings"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

// boundTo returns what a piece is encrypted for, so that it can't stand for another one.
func boundTo(id task.ID, number int) []byte { return fmt.Appendf(nil, "%s piece %d", id, number) }

// sealedFor returns the ID to which the pieces of a batch are bound.
func sealedFor(b *state.Batch) task.ID { return cmp.Or(b.InputOf, b.ID()) }

// Items reads the items of a batch whose pieces are all stored. It keeps the last piece that it has
// opened, so reading items in order is quick. It must not be used concurrently.
type Items struct {
	box    *seal.Box
	id     task.ID
	pieces []state.Piece

	first int // the index of the first of open
	open  []*ecsv1.BatchItem
}

// Items returns a reader of the items of a batch.
func (s *Service) Items(b *state.Batch) *Items {
	return &Items{box: s.box, id: sealedFor(b), pieces: b.Pieces}
}

// Get returns an item. It fails if this node has another seal key than the one that stored the batch.
func (r *Items) Get(index int) (Item, error) {
	if index < r.first || index >= r.first+len(r.open) {
		if err := r.openPieceOf(index); err != nil {
			return Item{}, fmt.Errorf("read item %d of batch %s: %w", index, r.id, err)
		}
	}
	m := r.open[index-r.first]
	item := Item{Args: m.GetArgs(), Env: m.GetEnv(), SecretEnv: m.GetSecretEnv(), Original: index + int(m.GetSkipped()),
		Name: m.GetName(), Cells: m.GetCells(), Line: int(m.GetLine()), Row: m.GetRow()}
	if m.GetHasStdin() {
		item.Stdin = append([]byte{}, m.GetStdin()...)
	}
	return item, nil
}

// HasItemSecrets reports whether an item of a batch has secret variables of its own. An unreadable item may have some.
func (s *Service) HasItemSecrets(b *state.Batch) bool {
	items := s.Items(b)
	for index := range b.Items {
		if item, err := items.Get(index); err != nil || len(item.SecretEnv) > 0 {
			return true
		}
	}
	return false
}

// PatternOf returns the pattern of a batch's items. Where the client has not described them, it shows that the first
// item has arguments or variables, but not their values.
func (s *Service) PatternOf(b *state.Batch) api.ItemPattern {
	const unknown = "..."
	p := api.ItemPattern{Args: b.Pattern.Args, Env: b.Pattern.Env}
	first, _ := s.Items(b).Get(0) // a batch may have no items, or not yet
	if len(p.Args) == 0 && len(first.Args) > 0 {
		p.Args = []string{unknown}
	}
	if len(p.Env) == 0 {
		for _, variable := range first.Env {
			name, _, _ := strings.Cut(variable, "=")
			p.Env = append(p.Env, name+"="+unknown)
		}
	}
	for _, variable := range first.SecretEnv {
		name, _, _ := strings.Cut(variable, "=")
		p.SecretEnv = append(p.SecretEnv, name)
	}
	return p
}

// pieceOf returns the number of the piece that has an item, or -1.
func (r *Items) pieceOf(index int) int {
	return sort.Search(len(r.pieces), func(i int) bool { return r.pieces[i].First > index }) - 1
}

func (r *Items) openPieceOf(index int) error {
	number := r.pieceOf(index)
	if number < 0 {
		return io.ErrUnexpectedEOF
	}
	p := r.pieces[number]
	packed, err := r.box.Open(p.Sealed, boundTo(r.id, number))
	if err != nil {
		return err
	}
	plain, err := io.ReadAll(flate.NewReader(bytes.NewReader(packed)))
	if err != nil {
		return err
	}
	var m ecsv1.BatchItems
	if err := proto.Unmarshal(plain, &m); err != nil {
		return err
	}
	if r.first, r.open = p.First, m.GetItems(); index >= r.first+len(r.open) {
		return io.ErrUnexpectedEOF
	}
	return nil
}

// OpenFiles returns the tars that the state has for a running batch. The first is that of the submitted batch,
// and may be empty. Each further one was added by a retry. If they can't be decrypted, OpenFiles ends the batch
// and returns nil.
func (s *Service) OpenFiles(ctx context.Context, b *state.Batch) ([][]byte, error) {
	tars, err := s.TarsOf(b)
	if err != nil {
		_, err = s.log.Propose(ctx, s.unreadable(b, err), "end a batch")
	}
	return tars, err
}

// TarsOf decrypts the tars that OpenFiles describes.
func (s *Service) TarsOf(b *state.Batch) ([][]byte, error) {
	tars := make([][]byte, 1)
	for number, p := range b.Pieces {
		if p.First < b.Items {
			continue
		}
		part, err := s.box.Open(p.Sealed, boundTo(sealedFor(b), number))
		if err != nil {
			return nil, fmt.Errorf("read the files of batch %s: %w", b.ID(), err)
		}
		if p.First-b.Items == len(tars) {
			tars = append(tars, nil)
		}
		tars[len(tars)-1] = append(tars[len(tars)-1], part...)
	}
	return tars, nil
}
