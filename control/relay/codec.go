package relay

import (
	"slices"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	ecsv1 "ecs/proto/ecs/v1"
)

// tunnelDataField is the number of the field TunnelPiece.data.
const tunnelDataField = 2

// tunnelCodec decodes all pieces of one tunnel into the same buffer. The usual codec allocates the data of each,
// so during a long download daemon.RelaxCollector would take the node for a busy one, and let its heap grow.
type tunnelCodec struct {
	encoding.CodecV2
	buffer []byte
}

func newTunnelCodec() *tunnelCodec { return &tunnelCodec{CodecV2: encoding.GetCodecV2(proto.Name)} }

// Unmarshal decodes a TunnelPiece, whose data is valid until the next call.
func (c *tunnelCodec) Unmarshal(message mem.BufferSlice, piece any) error {
	c.buffer = slices.Grow(c.buffer[:0], message.Len())[:message.Len()]
	message.CopyTo(c.buffer)
	if field, kind, tag := protowire.ConsumeTag(c.buffer); field == tunnelDataField && kind == protowire.BytesType {
		if data, size := protowire.ConsumeBytes(c.buffer[tag:]); tag+size == len(c.buffer) {
			piece.(*ecsv1.TunnelPiece).Data = data
			return nil
		}
	}
	return c.CodecV2.Unmarshal(message, piece)
}
