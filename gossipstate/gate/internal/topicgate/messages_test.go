package topicgate

import (
	"bytes"
	"slices"
	"testing"

	pb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

func encodeField(number protowire.Number, content ...[]byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), slices.Concat(content...))
}

// A peer must not be able to show the gate another topic or other data than pubsub sees.
func FuzzMessagesAreReadAsPubsubReadsThem(f *testing.F) {
	open, hidden := encodeField(topicField, []byte("open")), encodeField(topicField, []byte("hidden"))
	data, secret := encodeField(dataField, []byte("data")), encodeField(dataField, []byte("secret"))
	number := protowire.AppendVarint(protowire.AppendTag(nil, topicField, protowire.VarintType), 1)
	group := slices.Concat(protowire.AppendTag(nil, 9, protowire.StartGroupType), open, protowire.AppendTag(nil, 9, protowire.EndGroupType))
	subscription := encodeField(1, encodeField(2, []byte("hidden")))
	for _, message := range [][][]byte{
		{}, {data, open}, {data, hidden}, {open, hidden}, {hidden, open}, {open, data, secret}, {open, secret, data},
		{hidden, number}, {hidden, group}, {open, hidden[:3]},
	} {
		f.Add(slices.Concat(encodeField(messageField, open), subscription, encodeField(messageField, message...)))
	}
	passes := func(topic, data []byte) bool {
		return string(topic) != "hidden" && !bytes.Equal(data, []byte("secret"))
	}
	f.Fuzz(func(t *testing.T, encoded []byte) {
		kept, rest, err := appendMessages(nil, encoded, passes)
		var want, got pb.RPC
		if proto.Unmarshal(encoded, &want) != nil {
			return // pubsub would reject it
		}
		require.NoError(t, err)
		want.Publish = slices.DeleteFunc(want.Publish, func(m *pb.Message) bool { return !passes([]byte(m.GetTopic()), m.GetData()) })
		require.NoError(t, proto.Unmarshal(slices.Concat(kept, rest), &got))
		require.True(t, proto.Equal(&want, &got), "want %v, got %v", &want, &got)
	})
}
