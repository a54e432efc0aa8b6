package relay

import (
	"testing"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	ecsv1 "ecs/proto/ecs/v1"
)

func TestThePiecesOfATunnelShareOneBuffer(t *testing.T) {
	codec := newTunnelCodec()
	message, err := codec.Marshal(&ecsv1.TunnelPiece{Data: make([]byte, 32<<10)})
	if err != nil {
		t.Fatal(err)
	}
	var pieces [2]ecsv1.TunnelPiece
	for i := range pieces {
		if err := codec.Unmarshal(message, &pieces[i]); err != nil {
			t.Fatal(err)
		}
	}
	if &pieces[0].Data[0] != &pieces[1].Data[0] {
		t.Error("the second piece has got a new buffer")
	}
}

func FuzzTunnelCodec(f *testing.F) {
	for _, seed := range []string{"", "\x12", "\x12\x02hi", "\x12\x03hi", "\x12\x01a\x12\x01b", "\x0a\x00\x12\x01a"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		var got, want ecsv1.TunnelPiece
		err, wantErr := newTunnelCodec().Unmarshal(mem.BufferSlice{mem.SliceBuffer(message)}, &got), proto.Unmarshal(message, &want)
		if (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(&got, &want) {
			t.Errorf("got %v, %v, want %v, %v", &got, err, &want, wantErr)
		}
	})
}
