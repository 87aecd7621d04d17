// This file holds the messages of push-sum and their encoding.

package estimate

import (
	"encoding/binary"

	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
)

const (
	// MaxMessage is the size limit of an encoded Message, in bytes.
	MaxMessage = 8 + MaxEstimated*(1+64+4*8)

	// maxWeight bounds the weight of a share, so that sums stay finite. All weights of a name add up to the number of its reporters.
	maxWeight = 1e9
)

// Share is a part of the mass of one name: Sum/Weight is a weighted mean of reported values between Min and Max.
type Share struct {
	Name                  string
	Sum, Weight, Min, Max float64
}

// Message is what a node sends to one peer in one round.
type Message struct {
	Round  uint64
	Shares []Share // sorted by name; at most MaxEstimated
}

// Encode returns the encoding of m.
func (m Message) Encode() []byte {
	b := binary.BigEndian.AppendUint64(nil, m.Round)
	for _, s := range m.Shares {
		b = appendName(b, s.Name)
		for _, v := range []float64{s.Sum, s.Weight, s.Min, s.Max} {
			b = appendFloat(b, v)
		}
	}
	return b
}

// DecodeMessage decodes and validates a message.
func DecodeMessage(b []byte) (Message, error) {
	r := reader{rest: b}
	m := Message{Round: r.uint64()}
	for r.err == nil && len(r.rest) > 0 {
		s := Share{r.name(), r.float(), r.float(), r.float(), r.float()}
		if !s.valid() || len(m.Shares) == MaxEstimated {
			r.fail("a share is out of range, or there are too many")
		}
		m.Shares = append(m.Shares, s)
	}
	if r.err != nil {
		return Message{}, r.err
	}
	return m, nil
}

func (s Share) valid() bool {
	return s.Weight > 0 && s.Weight <= maxWeight && within(s.Sum, maxWeight*aggregate.MaxValue) &&
		within(s.Min, aggregate.MaxValue) && within(s.Max, aggregate.MaxValue) && s.Min <= s.Max
}
