// This file finds the messages of an RPC without decoding it, because a node does that once for each of its readers.

package topicgate

import "google.golang.org/protobuf/encoding/protowire"

// The field numbers of a message in an RPC, and of the data and the topic in a message.
const messageField, dataField, topicField = 2, 2, 4

// field is one field of an encoded protobuf message.
type field struct {
	number  protowire.Number // 0 unless the field is length-delimited
	whole   []byte
	content []byte
}

// eachField calls visit for each field of encoded, until that fails or a field is malformed.
func eachField(encoded []byte, visit func(field) error) error {
	for len(encoded) > 0 {
		number, kind, tagSize := protowire.ConsumeTag(encoded)
		if tagSize < 0 {
			return protowire.ParseError(tagSize)
		}
		var f field
		var size int
		if kind == protowire.BytesType {
			f.number = number
			f.content, size = protowire.ConsumeBytes(encoded[tagSize:])
		} else {
			size = protowire.ConsumeFieldValue(number, kind, encoded[tagSize:])
		}
		if size < 0 {
			return protowire.ParseError(size)
		}
		f.whole, encoded = encoded[:tagSize+size], encoded[tagSize+size:]
		if err := visit(f); err != nil {
			return err
		}
	}
	return nil
}

// appendMessages appends to kept the messages of an encoded RPC that passes accepts. rest is the RPC without any messages.
func appendMessages(kept, rpc []byte, passes func(topic, data []byte) bool) (_, rest []byte, err error) {
	err = eachField(rpc, func(f field) error {
		if f.number != messageField {
			rest = append(rest, f.whole...)
			return nil
		}
		topic, data, err := topicAndData(f.content)
		if err == nil && passes(topic, data) {
			kept = append(kept, f.whole...)
		}
		return err
	})
	return kept, rest, err
}

// topicAndData reads an encoded message as pubsub does: if a field is repeated, the last one counts.
func topicAndData(message []byte) (topic, data []byte, err error) {
	err = eachField(message, func(f field) error {
		switch f.number {
		case topicField:
			topic = f.content
		case dataField:
			data = f.content
		}
		return nil
	})
	return topic, data, err
}
