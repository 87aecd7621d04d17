package wire_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

type pushFrameJSON struct {
	Topic   string        `json:"topic"`
	Updates []*updateJSON `json:"updates,omitempty"`
	Haves   []string      `json:"haves,omitempty"` // the short ID in hex, a space, and the version
	Grafts  []string      `json:"grafts,omitempty"`
	Ask     uint64        `json:"ask,string,omitempty"`
	Ack     uint64        `json:"ack,string,omitempty"`

	Messages []string `json:"messages,omitempty"` // seqno, signature and data in hex, separated by spaces
}

func pushFrameOf(f *wire.PushFrame) *pushFrameJSON {
	versions := func(all []wire.PushVersion) (texts []string) {
		for _, v := range all {
			texts = append(texts, fmt.Sprintf("%016x %d", v.Owner, v.Version))
		}
		return texts
	}
	j := &pushFrameJSON{Topic: f.Topic, Haves: versions(f.Haves), Grafts: versions(f.Grafts), Ask: f.Ask, Ack: f.Ack}
	for i := range f.Updates {
		j.Updates = append(j.Updates, updateOf(&f.Updates[i]))
	}
	for _, m := range f.Messages {
		j.Messages = append(j.Messages, fmt.Sprintf("%x %x %x", m.Seqno, m.Signature, m.Data))
	}
	return j
}

func checkPushFrameVector(_ *vector, b []byte) (*expect, []byte, error) {
	f, err := wire.UnmarshalPushFrame(b)
	if err != nil {
		return nil, nil, err
	}
	return &expect{PushFrame: pushFrameOf(&f)}, wire.MarshalPushFrame(&f), nil
}

func pushFrames() []vector {
	valid := func(name, what string, f wire.PushFrame, b []byte) vector {
		return vec("push_frame", name, what, b).holds(expect{PushFrame: pushFrameOf(&f)})
	}
	bad := func(class, name, what string, b []byte) vector { return vec("push_frame", name, what, b).fails(class) }
	topic := func() message { return message(nil).bytes(1, []byte("main")) }
	version := func(owner wire.ID, v uint64) []byte { return binary.AppendUvarint(bytes.Clone(owner[:8]), v) }
	u, part := sampleUpdate(), sampleUpdate()
	part.More = true
	empty := message(nil).sub(2, nil)
	signed := wire.PushMessage{Seqno: [8]byte{7: 1}, Data: slowUpdate(&u)}
	unsigned := message("libp2p-pubsub:").bytes(1, append([]byte("\x00\x24\x08\x01\x12\x20"), alice.id[:]...)).
		bytes(2, signed.Data).bytes(3, signed.Seqno[:]).bytes(4, []byte("/p2pnode/"+mainDomain.Network+"/state/main/1"))
	signed.Signature = [64]byte(alice.sign(unsigned))
	encoded := slices.Concat(signed.Seqno[:], signed.Signature[:], signed.Data)
	shortest := message(nil).bytes(8, make([]byte, 73))
	return []vector{
		valid("push-update", "One update, and a request for an acknowledgement.",
			wire.PushFrame{Topic: "main", Updates: []wire.Update{u}, Ask: 1}, topic().sub(2, slowUpdate(&u)).uint(6, 1)),
		valid("push-haves-and-graft", "Two haves, a graft of an unknown owner, and an acknowledgement.",
			wire.PushFrame{
				Topic: "main", Haves: []wire.PushVersion{{Owner: alice.id.Short(), Version: 300}, {Owner: bob.id.Short(), Version: 1}},
				Grafts: []wire.PushVersion{{Owner: bob.id.Short()}}, Ack: 7,
			},
			topic().bytes(3, append(version(alice.id, 300), version(bob.id, 1)...)).bytes(4, version(bob.id, 0)).uint(7, 7)),
		bad(classMalformed, "push-no-topic", "A frame without a topic.", message(nil).uint(7, 1)),
		bad(classMalformed, "push-part", "An update with more.", topic().sub(2, slowUpdate(&part))),
		bad(classMalformed, "push-have-without-version", "A list that ends after a short ID.", topic().bytes(3, alice.id[:8])),
		bad(classMalformed, "push-ask-of-bytes", "A number with the wrong wire type.", topic().bytes(6, []byte{1})),
		bad(classTooLarge, "push-65-updates", "One update too many.", bytes.Repeat(empty, wire.MaxFrameUpdates+1)).folded(empty),
		valid("push-message", "A gossipsub message that alice has signed for the network "+mainDomain.Network+".",
			wire.PushFrame{Topic: "main", Messages: []*wire.PushMessage{&signed}},
			topic().bytes(8, encoded)),
		bad(classMalformed, "push-message-without-data", "A message that ends after its signature.", topic().bytes(8, make([]byte, 72))),
		bad(classTooLarge, "push-message-too-large", "Data of 64 KiB and one byte.",
			topic().bytes(8, make([]byte, 72+wire.MaxRumor+1))).folded([]byte{0}),
		bad(classTooLarge, "push-65-messages", "One message too many.", bytes.Repeat(shortest, wire.MaxFrameUpdates+1)).folded(shortest),
	}
}

func FuzzUnmarshalPushFrame(f *testing.F) {
	fuzzDecoder(f, wire.UnmarshalPushFrame, wire.MarshalPushFrame, "push_frame")
}
