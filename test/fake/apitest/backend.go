package apitest

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/auth"
	"ecs/control/batch"
	"ecs/control/cluster/ca"
	"ecs/control/dispatch"
	"ecs/control/observe/history"
	"ecs/control/place"
	"ecs/control/relay"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

// Backend plays the parts of a control node that the API calls. A test sets its fields to choose their answers.
type Backend struct {
	T       *testing.T
	batches *batch.Service
	History *history.History

	Mu     sync.Mutex // also guards the agent's buffers
	Store  *state.Store
	Index  uint64 // of the last log entry
	ids    int
	Syncs  int    // how often Sync was called
	Behind bool   // Sync fails
	OnSync func() // called by the next Sync, unless it fails

	Refuse       error              // returned by Submit
	Unmade       error              // returned by PutKey and MakeToken
	RefusedHosts []task.RefusedHost // of every running task
	HealthReport api.Health
	ClusterInfo  api.Cluster
	upgrade      api.Upgrade
	OnExplain    func(ctx context.Context) (string, int, error)
	Capacity     dispatch.WarmCapacity
	FoundLogs    api.LogList
	Search       relay.LogSearch // the last search
}

// someSettings is a fake whose report sets every field, so that all of them are validated against openapi.yaml.
type someSettings struct{}

// Change accepts every change and ignores it.
func (someSettings) Change(context.Context, map[string]*string, string) error { return nil }

// Report returns the same settings each time.
func (someSettings) Report() api.ClusterSettings {
	return api.ClusterSettings{Node: "c1", Problems: []string{"they differ"}, Settings: []api.ClusterSetting{
		{Name: "key_rate", Value: "5", Source: api.SourceCluster, Settable: true, SetBy: Root, SetAt: time.Now(), Nodes: []api.NodeSetting{{Node: "c2"}}}}}
}

// Seals is a fake intake.Sealer. It does not encrypt, and writes the data that a value is bound to in front of the value.
type Seals struct{}

// Seal implements intake.Sealer.
func (Seals) Seal(plain, bound []byte) ([]byte, error) {
	return fmt.Appendf(nil, "sealed for %s: %x", bound, plain), nil
}

// Open implements intake.Sealer.
func (Seals) Open(sealed, bound []byte) (plain []byte, err error) {
	_, err = fmt.Sscanf(string(sealed), "sealed for "+string(bound)+": %x", &plain)
	return plain, err
}

// MAC implements intake.Sealer.
func (Seals) MAC(data []byte) []byte {
	sum := sha256.Sum256(append([]byte("key"), data...))
	return sum[:]
}

// Images returns one image that agent a1 has, and the images of prewarm requests.
func (b *Backend) Images(_ context.Context, node task.NodeID) (api.ImageList, error) {
	if node != "" && node != "a1" {
		return api.ImageList{}, nil
	}
	found := api.ImageList{Images: []api.Image{{Image: "busybox:1", Nodes: 1, Parked: 2}}}
	for prewarm := range b.Snapshot().Prewarms() {
		if image := prewarm.Spec.Image; image != "busybox:1" {
			found.Images = append(found.Images, api.Image{Image: image})
		}
	}
	return found, nil
}

// Prewarm commits a request for warm containers.
func (b *Backend) Prewarm(_ context.Context, prewarm state.Prewarm) error {
	return b.Apply(prewarm).Err
}

// WarmCapacity returns Capacity.
func (b *Backend) WarmCapacity() dispatch.WarmCapacity { return b.Capacity }

// NewID returns t1, t2 and so on.
func (b *Backend) NewID() task.ID {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	b.ids++
	return task.ID(fmt.Sprintf("t%d", b.ids))
}

// Apply commits one command, like the leader of a cluster with one node.
func (b *Backend) Apply(c state.Command) state.Outcome {
	b.T.Helper()
	return b.commit(c, time.Now)
}

// ApplyAt is like Apply, with the leader's clock set to a time.
func (b *Backend) ApplyAt(at time.Time, c state.Command) state.Outcome {
	b.T.Helper()
	return b.commit(c, func() time.Time { return at })
}

func (b *Backend) commit(c state.Command, now func() time.Time) state.Outcome {
	b.T.Helper()
	b.Mu.Lock()
	defer b.Mu.Unlock()
	entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(c, now())}})
	if err != nil {
		b.T.Fatal(err)
	}
	b.Index++
	out, err := b.Store.Apply(b.Index, entry)
	if err != nil {
		b.T.Fatal(err)
	}
	if b.History != nil {
		b.History.Finished(b.Store.Snapshot().Over())
	}
	return out[0]
}

// PutKey commits a key, unless Unmade is set.
func (b *Backend) PutKey(_ context.Context, k access.Key, secret string) error {
	if b.Unmade != nil {
		return b.Unmade
	}
	k.Hash = auth.HashSecret(secret)
	return b.Apply(state.PutKey{Key: k}).Err
}

// UpdateKey commits a change of a key.
func (b *Backend) UpdateKey(_ context.Context, k access.Key, fields []string) error {
	return b.Apply(state.UpdateKey{Key: k, Fields: fields}).Err
}

// Submit commits a task, unless Refuse is set.
func (b *Backend) Submit(_ context.Context, t *task.Task, quota int) (*task.Task, bool, error) {
	if b.Refuse != nil {
		return nil, false, b.Refuse
	}
	out := b.Apply(state.Submit{Task: t, Quota: quota})
	if out.Err != nil {
		return nil, false, out.Err
	}
	return out.Task, out.Existed, nil
}

// Stop commits the request to stop a task.
func (b *Backend) Stop(_ context.Context, id task.ID, owner string, outcome task.Outcome, reason string, grace time.Duration) (*task.Task, error) {
	out := b.Apply(state.Stop{Task: id, Owner: owner, Outcome: outcome, Reason: reason, Grace: grace})
	return out.Task, out.Err
}

// AwaitHosts confirms every list at once, and returns RefusedHosts.
func (b *Backend) AwaitHosts(context.Context, *task.Task, uint64) ([]task.RefusedHost, error) {
	return b.RefusedHosts, nil
}

// MoveDeadline commits a new deadline.
func (b *Backend) MoveDeadline(_ context.Context, move state.MoveDeadline) (*task.Task, error) {
	out := b.Apply(move)
	return out.Task, out.Err
}

// Snapshot returns the current state.
func (b *Backend) Snapshot() *state.Snapshot { return b.Store.Snapshot() }

// CatchUp calls Sync.
func (b *Backend) CatchUp(ctx context.Context, _ uint64) error { return b.Sync(ctx) }

// Sync fails if Behind is set, and otherwise calls OnSync once.
func (b *Backend) Sync(context.Context) error {
	b.Mu.Lock()
	b.Syncs++
	behind, catchUp := b.Behind, b.OnSync
	b.OnSync = nil
	b.Mu.Unlock()
	switch {
	case behind:
		return &task.Error{Code: task.CodeNoLeader, Message: "no leader"}
	case catchUp != nil:
		catchUp()
	}
	return nil
}

// Explain calls OnExplain.
func (b *Backend) Explain(ctx context.Context, _ task.ID) (string, int, error) {
	return b.OnExplain(ctx)
}

// Info returns ClusterInfo.
func (b *Backend) Info() api.Cluster { return b.ClusterInfo }

// Health returns HealthReport.
func (b *Backend) Health() api.Health { return b.HealthReport }

// RequestLeave succeeds only with force.
func (b *Backend) RequestLeave(_ context.Context, node string, force bool) (string, error) {
	if !force {
		return "", &task.Error{Code: task.CodeMembership, Message: "it can't be asked"}
	}
	return node + " goes", nil
}

// RotateGossipKey begins a rotation that never ends.
func (b *Backend) RotateGossipKey(_ context.Context, by string) error {
	if b.ClusterInfo.GossipKey.Step != "" {
		return &task.Error{Code: task.CodeRotation, Message: "one is under way"}
	}
	b.ClusterInfo.GossipKey = api.GossipKey{Version: 1, ID: "aa", Next: "bb", Step: api.RotationAdd, StartedBy: by, StartedAt: time.Now(),
		Waiting: []api.KeyHolder{{ID: "a1", Name: "one", Role: api.NodeAgent, Gone: true}}, Skipped: []string{"a2"}}
	return nil
}

// Status returns the state of the upgrade.
func (b *Backend) Status() api.Upgrade { return b.upgrade }

// Request finalizes the upgrade. The first call succeeds, and later calls fail because nothing is left to upgrade.
func (b *Backend) Request(context.Context) error {
	if b.upgrade.Known <= b.upgrade.Rules {
		return &task.Error{Code: task.CodeUpgrade, Message: "control node c2 runs version old"}
	}
	b.upgrade.Rules = b.upgrade.Known
	return nil
}

// Logs notes the search, and returns FoundLogs in the form that the relay gives them.
func (b *Backend) Logs(_ context.Context, s relay.LogSearch) api.LogList {
	b.Search = s
	found := b.FoundLogs
	found.CID, found.Lines, found.Silent = s.CID, append([]json.RawMessage{}, found.Lines...), append([]api.SilentNode{}, found.Silent...)
	return found
}

// Drain commits a command that starts or stops draining a node.
func (b *Backend) Drain(_ context.Context, node task.NodeID, drain bool) (*task.Node, error) {
	out := b.Apply(state.SetNode{Node: node, Drain: &drain})
	return out.Node, out.Err
}

// BackedUp does nothing.
func (b *Backend) BackedUp() {}

// CaughtUp always returns true.
func (b *Backend) CaughtUp() bool { return true }

func (b *Backend) newBatches(log *slog.Logger) *batch.Service {
	b.batches = batch.New(b, place.Possible, b.box(), log, batch.Keeping{MaxFinished: func() int { return 100_000 }, Agents: agents{}})
	return b.batches
}

func (b *Backend) box() *seal.Box {
	box, err := seal.NewBox(make([]byte, seal.KeySize))
	if err != nil {
		b.T.Fatal(err)
	}
	return box
}

// ReallySealed replaces Seals with the key of the batches, so that retries and scheduled runs can open their secrets.
func ReallySealed(c *Config) { c.Sealer = c.Reader.(*World).box() }

// Change commits a command and returns its error.
func (b *Backend) Change(_ context.Context, cmd state.Command, _ string) error {
	return b.Apply(cmd).Err
}

// Propose commits a command and returns its outcome.
func (b *Backend) Propose(_ context.Context, cmd state.Command, _ string) (state.Outcome, error) {
	return b.Apply(cmd), nil
}

// SetCeilings changes the named ceilings of a key.
func (b *Backend) SetCeilings(key string, c access.Ceilings, fields ...string) {
	b.T.Helper()
	if err := b.UpdateKey(b.T.Context(), access.Key{ID: key, Ceilings: c}, fields); err != nil {
		b.T.Fatal(err)
	}
}

// Containers reports one container for each node, and also reports each node as unlisted, so that both parts of the answer
// are validated against openapi.yaml.
func (b *Backend) Containers(_ context.Context, nodes []*task.Node) api.ContainerList {
	list := api.ContainerList{Containers: []api.Container{}, Unlisted: []api.UnlistedNode{}}
	for _, n := range nodes {
		list.Containers = append(list.Containers, api.Container{Node: string(n.ID), CPU: 250, StartedAt: time.Now()})
		list.Unlisted = append(list.Unlisted, api.UnlistedNode{Node: string(n.ID)})
	}
	return list
}

// MakeToken commits a join token, unless Unmade is set.
func (b *Backend) MakeToken(_ context.Context, r api.TokenRequest, by access.Principal) (api.JoinToken, time.Time, error) {
	if b.Unmade != nil {
		return api.JoinToken{}, time.Time{}, b.Unmade
	}
	t := api.JoinToken{Pin: [32]byte{1}, Secret: sha256.Sum256([]byte(b.NewID()))}
	ends := time.Now().Add(time.Duration(r.TTL))
	return t, ends, b.Apply(state.PutToken{Token: access.Token{Hash: t.Hash(), Role: r.Role, CreatedBy: by.Key, ExpiresAt: ends, Uses: r.Uses}}).Err
}

// Admit admits a node that has a valid token or the identity "good".
func (b *Backend) Admit(_ context.Context, r ca.Admission) (ca.Admitted, error) {
	switch r.Identity {
	case "":
	case "good":
		return ca.Admitted{Cluster: "test", Node: "i", Instance: "p/z/i (7)", Join: []string{"c1:7946"}}, nil
	default:
		return ca.Admitted{}, ca.ErrIdentityRefused
	}
	sum := sha256.Sum256(r.RequestPEM)
	out := b.Apply(state.SpendToken{Hash: r.Token.Hash(), Role: r.Role, Node: fmt.Sprintf("%x", sum[:4]), Request: sum})
	a := ca.Admitted{Cluster: "test", Node: fmt.Sprintf("%x", sum[:4]), CertPEM: []byte("cert"), AuthorityPEM: []byte("ca"), GossipKey: []byte("g"), Join: []string{"c1:7946"}}
	return a, out.Err
}

// Revoke commits the revocation of a certificate.
func (b *Backend) Revoke(_ context.Context, r access.Revoked) error {
	return b.Apply(state.RevokeCertificate{Certificate: r}).Err
}

// Withdraw commits the withdrawal of a token.
func (b *Backend) Withdraw(_ context.Context, t *access.Token, by string) error {
	return b.Apply(state.WithdrawToken(t, by)).Err
}

// Vouched is false only for the tokens of the key "gone".
func (b *Backend) Vouched(t *access.Token) bool { return t.CreatedBy != "gone" }
