package gossip

import (
	"fmt"

	"github.com/hashicorp/memberlist"
	"google.golang.org/protobuf/proto"

	ecsv1 "ecs/proto/ecs/v1"
)

// Member is the metadata that a process publishes. It is comparable.
type Member struct {
	ID, Role, Zone, Version string
	Name                    string // for people; control nodes only
	// Addresses of its services, host:port; control nodes only.
	RPCAddr, RaftAddr, HTTPAddr string
	Expect                      int  // number of voters it waits for before it forms a cluster
	Bootstrapped                bool // it belongs to a cluster
	Draining                    bool
	// Founders is a hash of the nodes with which a control node forms a cluster, until
	// all of them belong to it.
	Founders    uint64
	Incarnation uint64 // of the cluster that a control node belongs to
	Recovery    string // the recovery that created this incarnation
	// LogVersion is the newest log version that the member supports; see package version. Members of release 1.0.0
	// publish none, which is read as 0.
	LogVersion uint32
	// The whole capacity of an agent. What is free is in the replicated state, not in gossip.
	MilliCPU, Memory int64
	// CertificateEnds is when its certificate expires, in seconds of Unix time; 0:
	// unknown.
	CertificateEnds int64
	// Problem is why an agent can't register yet, for people; at most MaxProblem bytes.
	Problem string
	// LowDisk says that a control node's disk is nearly full, and Damaged that it has damaged files.
	LowDisk, Damaged bool
	// GossipAddr is the address of its gossip. This package sets it.
	GossipAddr string
}

func (m Member) isControl() bool { return m.Role == "control" }

// MaxProblem is the maximum length of Member.Problem in bytes. It leaves space for the other metadata.
const MaxProblem = 200

// encode returns an error if the metadata exceeds the limit, for which memberlist would
// panic. If it is too large only because of the problem or the expiry of the certificate,
// these are left out.
func encode(m Member) ([]byte, error) {
	meta, err := marshal(m)
	if err == nil && len(meta) > memberlist.MetaMaxSize && m.Problem != "" {
		m.Problem = ""
		meta, err = marshal(m)
	}
	if err == nil && len(meta) > memberlist.MetaMaxSize && m.CertificateEnds != 0 {
		m.CertificateEnds = 0
		meta, err = marshal(m)
	}
	if err != nil {
		return nil, fmt.Errorf("encode metadata: %w", err)
	}
	if len(meta) > memberlist.MetaMaxSize {
		return nil, fmt.Errorf("metadata has %d bytes, at most %d are allowed: shorten the node's name, zone or addresses",
			len(meta), memberlist.MetaMaxSize)
	}
	return meta, nil
}

func marshal(m Member) ([]byte, error) {
	return proto.MarshalOptions{Deterministic: true}.Marshal(&ecsv1.Member{
		Id: m.ID, Role: m.Role, Zone: m.Zone, Version: m.Version,
		RpcAddr: m.RPCAddr, RaftAddr: m.RaftAddr, HttpAddr: m.HTTPAddr,
		Expect: uint32(m.Expect), Bootstrapped: m.Bootstrapped, Draining: m.Draining,
		MilliCpu: m.MilliCPU, Memory: m.Memory, CertificateEnds: m.CertificateEnds, LowDisk: m.LowDisk, Damaged: m.Damaged,
		Name: m.Name, Founders: m.Founders, Incarnation: m.Incarnation, Recovery: m.Recovery, Rules: m.LogVersion,
		Problem: m.Problem,
	})
}

func decode(meta []byte) (Member, error) {
	var m ecsv1.Member
	if err := proto.Unmarshal(meta, &m); err != nil {
		return Member{}, fmt.Errorf("decode metadata: %w", err)
	}
	return Member{
		ID: m.GetId(), Role: m.GetRole(), Zone: m.GetZone(), Version: m.GetVersion(),
		RPCAddr: m.GetRpcAddr(), RaftAddr: m.GetRaftAddr(), HTTPAddr: m.GetHttpAddr(),
		Expect: int(m.GetExpect()), Bootstrapped: m.GetBootstrapped(), Draining: m.GetDraining(),
		MilliCPU: m.GetMilliCpu(), Memory: m.GetMemory(), CertificateEnds: m.GetCertificateEnds(), LowDisk: m.GetLowDisk(), Damaged: m.GetDamaged(),
		Name: m.GetName(), Founders: m.GetFounders(), Incarnation: m.GetIncarnation(), Recovery: m.GetRecovery(), LogVersion: m.GetRules(),
		Problem: m.GetProblem(),
	}, nil
}
