package batch

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"log/slog"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
	"ecs/internal/version"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

// oneNode is the log of a cluster with one control node.
type oneNode struct {
	*state.Store
	index uint64
}

func (l *oneNode) Propose(_ context.Context, cmd state.Command, _ string) (state.Outcome, error) {
	entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(cmd, time.Now())}})
	if err != nil || len(entry) > 512<<10 {
		return state.Outcome{}, errors.Join(err, errors.New("the command does not fit into an entry"))
	}
	l.index++
	out, err := l.Apply(l.index, entry)
	if err != nil {
		return state.Outcome{}, err
	}
	return out[0], nil
}

func (l *oneNode) Change(ctx context.Context, cmd state.Command, what string) error {
	out, err := l.Propose(ctx, cmd, what)
	return errors.Join(err, out.Err)
}

func newService(t *testing.T) *Service {
	box, err := seal.NewBox(make([]byte, seal.KeySize))
	log := &oneNode{Store: state.NewStore(state.Limits{})}
	if err := errors.Join(err, log.Change(t.Context(), state.UseLogVersion{LogVersion: version.Log}, "")); err != nil {
		t.Fatal(err)
	}
	return New(log, func(*state.Snapshot, *task.Task) (bool, string) { return true, "" }, box, slog.New(slog.DiscardHandler), Keeping{})
}

func TestItemsAndFilesComeBackAsTheyWent(t *testing.T) {
	for seed := range byte(4) {
		random := rand.NewChaCha8([32]byte{seed})
		rng := rand.New(random)
		noise := func(n int) []byte {
			b := make([]byte, n)
			_, _ = random.Read(b)
			return b
		}
		s := newService(t)
		d := s.NewDraft("ann")
		items := make([]Item, 1+rng.IntN(4000))
		for i := range items {
			items[i] = Item{Args: []string{strings.Repeat("ä", rng.IntN(50))}, Original: 3 * i}
			switch rng.IntN(300) {
			case 0:
				items[i].Stdin = noise(api.MaxBodyV2)
			case 1, 2:
				items[i] = Item{Env: []string{"A=1"}, SecretEnv: []string{"S=2"}, Stdin: []byte{}, Original: 3 * i, Name: "a", Cells: map[string]string{"b": "c"}}
			}
			if err := d.Add(items[i]); err != nil {
				t.Fatal(err)
			}
		}
		tar := noise(int(seed) * 300_000)
		if err := d.Complete(tar); err != nil {
			t.Fatal(err)
		}
		template := &task.Task{ID: ID("t1"), Owner: "ann", Spec: task.Spec{Secrets: noise(int(seed%2) * api.MaxBodyV2)}}
		b, err := s.Submit(t.Context(), state.Batch{Template: template, Parallel: 1}, d)
		if err != nil {
			t.Fatal(err)
		}
		reader := s.Items(b)
		for _, i := range rng.Perm(len(items))[:min(200, len(items))] {
			if got, err := reader.Get(i); err != nil || !reflect.DeepEqual(got, items[i]) {
				t.Fatalf("seed %d, item %d: got %.100v, %v; want %.100v", seed, i, got, err, items[i])
			}
		}
		if got, err := s.TarsOf(b); err != nil || len(got) != 1 || !bytes.Equal(got[0], tar) {
			t.Errorf("seed %d: got %d bytes of files, %v; want %d", seed, len(got), err, len(tar))
		}
	}
}

// draftOf returns a complete draft without files.
func draftOf(t *testing.T, s *Service, items []Item) *Draft {
	t.Helper()
	d := s.NewDraft("ann")
	for _, item := range items {
		if err := d.Add(item); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.Complete(nil); err != nil {
		t.Fatal(err)
	}
	return d
}

// Earlier releases hashed their pieces, which had no names and were therefore cut at other places.
func TestNamesAndCellsDoNotChangeTheSum(t *testing.T) {
	var items []Item
	released := sha256.New()
	for range 3 {
		var piece ecsv1.BatchItems
		for i := range pieceItems {
			args := []string{strings.Repeat("a", i%7)}
			piece.Items = append(piece.Items, &ecsv1.BatchItem{Args: args})
			items = append(items, Item{Args: args, Original: len(items), Name: strings.Repeat("n", i), Cells: map[string]string{"b": "c"}})
		}
		plain, _ := proto.Marshal(&piece)
		released.Write(plain)
	}
	if got, want := draftOf(t, newService(t), items).Sum(), released.Sum(nil); !bytes.Equal(got, want) {
		t.Errorf("got %x, want %x", got, want)
	}
}

func TestTheItemBeyondTheLimitIsRefused(t *testing.T) {
	d := newService(t).NewDraft("ann")
	d.items = api.MaxBatchItems - 1
	if last, beyond := d.Add(Item{}), d.Add(Item{}); last != nil || !errors.Is(beyond, &task.Error{Code: task.CodeTooLarge}) {
		t.Errorf("got %v and %v, want only the second refused", last, beyond)
	}
}

func TestOneOwnersUploadsLeaveRoomForOthers(t *testing.T) {
	s := newService(t)
	large := s.NewDraft("ann")
	if err := large.Reserve(256 << 20); err != nil {
		t.Fatal(err)
	}
	for second := s.NewDraft("cy"); second.Reserve(1<<20) == nil; {
	}
	if own, other := s.NewDraft("ann").Add(Item{}), s.NewDraft("bob").Add(Item{}); !errors.Is(own, &task.Error{Code: task.CodeBusy}) || other != nil {
		t.Errorf("got %v and %v, want only the owner's refused", own, other)
	}
	large.Close()
	if err := s.NewDraft("ann").Add(Item{}); err != nil {
		t.Errorf("afterwards: %v", err)
	}
}

func TestIDsOfOneMillisecondDiffer(t *testing.T) {
	a, b := ID("01jf0000009zzzzzzzzzzzzzz0"), ID("01jf0000009zzzzzzzzzzzzzz1")
	if a == b || len(a) != state.BatchIDLength || !strings.HasPrefix(string(a), "01jf000000") {
		t.Errorf("got %s and %s", a, b)
	}
}
