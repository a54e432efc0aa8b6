package batch

import (
	"bytes"
	"compress/flate"
	"crypto/sha256"
	"fmt"
	"hash"
	"slices"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/shares"
	"ecs/internal/task"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

const (
	// A piece is complete when it has pieceItems items or pieceBytes bytes, so that reading one
	// item takes less than a millisecond.
	pieceItems = 1024
	pieceBytes = 128 << 10

	// allUploads is the memory that the drafts of all owners share on this node.
	allUploads = 512 << 20
	// draftBytes is what a draft needs besides its pieces, mostly for compressing them.
	draftBytes = 2 << 20
	// retryBytes is what a retry needs in addition, for the indexes of a million items and a tar. It also
	// keeps an owner from running many at once, each of which may take seconds of processor time.
	retryBytes = 64 << 20
)

// Item is what one task of a batch has of its own.
type Item struct {
	Args, Env []string
	SecretEnv []string // as KEY=value; no answer may contain it
	Stdin     []byte   // nil: that of the batch
	// Original is the item's index in the batch that a caller submitted. A retry keeps it.
	Original int
	// These fields describe the input that the item was made from, as in api.BatchItem. The program does not see them.
	Name  string
	Cells map[string]string
	Line  int
	Row   []string
}

// LabelBytes estimates the size of the item's Name, Cells and Row in an answer.
func (i Item) LabelBytes() int {
	size := len(i.Name)
	for column, cell := range i.Cells {
		size += len(column) + len(cell) + 32
	}
	for _, cell := range i.Row {
		size += len(cell) + 16
	}
	return size
}

// Draft collects a batch in memory, so that nothing of a faulty request reaches the log. It must not
// be used concurrently.
type Draft struct {
	uploads  *shares.Pool
	owner    string
	reserved int64

	items  int
	pieces []piece
	bytes  int64 // of pieces
	sum    hash.Hash

	hasSecrets bool // whether an item has SecretEnv

	open       ecsv1.BatchItems // the items that are in no piece yet
	openBytes  int
	compressor *flate.Writer
}

// piece is a state.Piece before it is encrypted.
type piece struct {
	first int
	plain []byte
}

// NewDraft returns an empty draft, which the caller must close. Its methods fail with task.CodeBusy
// if too many batches are being submitted to this node.
func (s *Service) NewDraft(owner string) *Draft {
	return &Draft{uploads: s.uploads, owner: owner, sum: sha256.New()}
}

// Reserve counts n bytes of memory that the draft's request needs, until the draft is closed.
func (d *Draft) Reserve(n int) error {
	if !d.uploads.Take(d.owner, int64(n)) {
		return &task.Error{Code: task.CodeBusy, Message: "this node is receiving too many batches at once; try again, or use another node"}
	}
	d.reserved += int64(n)
	return nil
}

// Close releases the draft's memory. It may be called more than once.
func (d *Draft) Close() {
	d.uploads.Release(d.owner, d.reserved)
	*d = Draft{uploads: d.uploads, owner: d.owner}
}

// Items returns how many items the draft has.
func (d *Draft) Items() int { return d.items }

// Add adds an item. It fails with task.CodeTooLarge at the limits of a batch.
func (d *Draft) Add(item Item) error {
	if d.items == api.MaxBatchItems {
		return &task.Error{Code: task.CodeTooLarge, Message: fmt.Sprintf("a batch may have at most %d items: split it", api.MaxBatchItems)}
	}
	if d.items == 0 {
		if err := d.Reserve(draftBytes); err != nil {
			return err
		}
	}
	m := &ecsv1.BatchItem{Args: item.Args, Env: item.Env, SecretEnv: item.SecretEnv, HasStdin: item.Stdin != nil, Stdin: item.Stdin,
		Skipped: uint32(item.Original - d.items), Row: item.Row}
	d.hasSecrets = d.hasSecrets || len(item.SecretEnv) > 0
	// The encodings of two lists together are that of one list, so the sum does not depend on where pieces are cut.
	work, err := proto.Marshal(&ecsv1.BatchItems{Items: []*ecsv1.BatchItem{m}})
	if err != nil {
		return fmt.Errorf("encode an item of a batch: %w", err)
	}
	d.sum.Write(work)
	m.Name, m.Cells, m.Line = item.Name, item.Cells, uint64(item.Line)
	d.open.Items, d.openBytes = append(d.open.Items, m), d.openBytes+proto.Size(m)
	d.items++
	if len(d.open.Items) < pieceItems && d.openBytes < pieceBytes {
		return nil
	}
	return d.cut()
}

// cut makes a piece of the items that are in none.
func (d *Draft) cut() error {
	if len(d.open.Items) == 0 {
		return nil
	}
	plain, err := proto.Marshal(&d.open)
	if err != nil {
		return fmt.Errorf("encode the items of a batch: %w", err)
	}
	if d.compressor == nil {
		d.compressor, _ = flate.NewWriter(nil, flate.BestSpeed) // fails only for an unknown level
	}
	var packed bytes.Buffer
	d.compressor.Reset(&packed)
	_, _ = d.compressor.Write(plain) // writing to a buffer does not fail
	_ = d.compressor.Close()
	first := d.items - len(d.open.Items)
	d.open.Items, d.openBytes = nil, 0
	return d.add(piece{first: first, plain: bytes.Clone(packed.Bytes())})
}

func (d *Draft) add(p piece) error {
	if d.bytes += int64(len(p.plain)); d.bytes > state.MaxOwnBatchBytes {
		return state.ErrBatchTooLarge
	}
	d.pieces = append(d.pieces, p)
	return d.Reserve(len(p.plain))
}

// Complete ends the draft with the tars of files that every item gets; see Service.OpenFiles.
func (d *Draft) Complete(tars ...[]byte) error {
	if err := d.cut(); err != nil {
		return err
	}
	for number, tar := range tars {
		for part := range slices.Chunk(tar, pieceBytes) {
			if err := d.add(piece{first: d.items + number, plain: part}); err != nil {
				return err
			}
		}
	}
	return nil
}

// Sum returns a hash of the items of a complete draft, without their names, cells and lines. Stored batches depend on
// it, because it decides whether a request with their idempotency key is a repetition. It covers their secrets, so
// it may be stored only within a keyed hash.
func (d *Draft) Sum() []byte { return d.sum.Sum(nil) }
