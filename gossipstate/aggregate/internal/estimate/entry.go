// This file holds the encoding of a member's entry.

package estimate

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
)

const (

	// maxGauges is the number of gauges that one member can report (guess). An entry then has at most 2.6 KiB.
	maxGauges = 32
	// MaxEstimated is the number of names that a network estimates (guess). A push-sum message then has at most 1.6 KiB.
	MaxEstimated = 16
)

var (
	// ErrMalformed is wrapped by the errors of the decoders.
	ErrMalformed = errors.New("malformed aggregate data")
)

// The kinds of record in an entry.
const (
	kindExact     = 1
	kindEstimated = 2
)

// encodeEntry returns the value of Key for valid gauges that are sorted by name. It returns nil for no gauges.
func encodeEntry(gauges []aggregate.Gauge) []byte {
	var b []byte
	for _, g := range gauges {
		if b = appendName(b, g.Name); g.Estimated {
			b = append(b, kindEstimated)
			continue
		}
		b = binary.BigEndian.AppendUint64(appendFloat(append(b, kindExact), g.Value), g.Expires)
	}
	return b
}

// DecodeEntry returns the gauges in a value of Key, sorted by name.
func DecodeEntry(entry []byte) ([]aggregate.Gauge, error) {
	var gauges []aggregate.Gauge
	for r := (reader{rest: entry}); len(r.rest) > 0; {
		g := aggregate.Gauge{Name: r.name()}
		switch kind := r.take(1)[0]; kind {
		case kindExact:
			g.Value, g.Expires = r.float(), r.uint64()
		case kindEstimated:
			g.Estimated = true
		default:
			r.fail("unknown kind of gauge")
		}
		if !within(g.Value, aggregate.MaxValue) || len(gauges) == maxGauges {
			r.fail("a value is out of range, or there are too many gauges")
		}
		if r.err != nil {
			return nil, r.err
		}
		gauges = append(gauges, g)
	}
	return gauges, nil
}

func appendName(b []byte, name string) []byte { return append(append(b, byte(len(name))), name...) }

func appendFloat(b []byte, v float64) []byte {
	return binary.BigEndian.AppendUint64(b, math.Float64bits(v))
}

// reader decodes records that are sorted by name. It keeps the first error, and reads zeros past the end.
type reader struct {
	rest     []byte
	previous string // the last name read
	err      error
}

func (r *reader) fail(reason string) {
	if r.err == nil {
		r.err = fmt.Errorf("%w: %s", ErrMalformed, reason)
	}
}

func (r *reader) take(n int) []byte {
	if len(r.rest) < n {
		r.fail("truncated")
		return make([]byte, n)
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

func (r *reader) uint64() uint64 { return binary.BigEndian.Uint64(r.take(8)) }

func (r *reader) float() float64 { return math.Float64frombits(r.uint64()) }

func (r *reader) name() string {
	name := string(r.take(int(r.take(1)[0])))
	if name <= r.previous || (aggregate.Gauge{Name: name}).Validate() != nil {
		r.fail("a name is invalid or out of order")
	}
	r.previous = name
	return name
}

// within reports whether v is a number whose magnitude is at most limit. It is false for NaN.
func within(v, limit float64) bool { return math.Abs(v) <= limit }
