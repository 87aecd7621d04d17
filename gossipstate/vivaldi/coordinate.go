// Package vivaldi computes network coordinates: points whose distance estimates the round-trip time between two nodes, even if those
// nodes have never exchanged a message.
//
// It uses the height-vector model of Dabek et al., "Vivaldi: A Decentralized Network Coordinate System" (SIGCOMM 2004), with the latency
// filter, neighbour set and gravity of Ledlie et al., "Network Coordinates in the Wild" (NSDI 2007). The package is pure: the caller
// measures round trips and supplies time and randomness. Section 29 of gossipstate/PROTOCOL.md specifies the encoding.
package vivaldi

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"
)

const (
	// Dimensions is the number of Euclidean dimensions of a coordinate.
	Dimensions = 8
	// size is the length of an encoded coordinate, in bytes.
	size = 1 + 4*(Dimensions+2)
	// MaxRTT is the longest round trip that can be observed. It also bounds each component of a coordinate.
	MaxRTT = 10 * time.Second

	maxSeconds = float64(MaxRTT / time.Second)
)

// ErrInvalid is wrapped by the errors for a malformed coordinate and for a round trip that is out of range.
var ErrInvalid = errors.New("invalid coordinate")

// Coordinate is the position of a node. The zero value is valid, and belongs to a node that has measured nothing yet.
type Coordinate struct {
	Position [Dimensions]float64 // in seconds
	Height   float64             // the delay that all paths of the node share, such as its access link, in seconds
	Error    float64             // the median relative error of its estimates for the peers that it has measured, 0 to 1
	Peers    uint8               // the number of those peers; if it is 0, the other fields mean nothing
}

// RTT estimates the round-trip time between two different nodes with valid coordinates.
func (c Coordinate) RTT(other Coordinate) time.Duration {
	return time.Duration(math.Round(c.distance(&other) * float64(time.Second)))
}

// distance is RTT in seconds.
func (c *Coordinate) distance(other *Coordinate) float64 {
	return vector(c.Position).minus(other.Position).length() + c.Height + other.Height
}

// Validate returns an error that wraps ErrInvalid if a field is not finite or is out of range.
func (c Coordinate) Validate() error {
	within := func(v, low, high float64) bool { return v >= low && v <= high } // false for NaN
	for _, v := range c.Position {
		if !within(v, -maxSeconds, maxSeconds) {
			return fmt.Errorf("%w: a component of the position is %g s", ErrInvalid, v)
		}
	}
	if !within(c.Height, 0, maxSeconds) || !within(c.Error, 0, 1) {
		return fmt.Errorf("%w: the height is %g s and the error is %g", ErrInvalid, c.Height, c.Error)
	}
	return nil
}

// Encode returns the Size bytes that represent c. It rounds the numbers to single precision.
func (c Coordinate) Encode() []byte {
	b := append(make([]byte, 0, size), c.Peers)
	for _, v := range append(c.Position[:], c.Height, c.Error) {
		b = binary.BigEndian.AppendUint32(b, math.Float32bits(float32(v)))
	}
	return b
}

// Decode returns the valid coordinate that b represents, or an error that wraps ErrInvalid.
func Decode(b []byte) (Coordinate, error) {
	if len(b) != size {
		return Coordinate{}, fmt.Errorf("%w: %d bytes instead of %d", ErrInvalid, len(b), size)
	}
	number := func(i int) float64 { return float64(math.Float32frombits(binary.BigEndian.Uint32(b[1+4*i:]))) }
	c := Coordinate{Peers: b[0], Height: number(Dimensions), Error: number(Dimensions + 1)}
	for i := range c.Position {
		c.Position[i] = number(i)
	}
	if err := c.Validate(); err != nil {
		return Coordinate{}, err
	}
	return c, nil
}

type vector [Dimensions]float64

func (v vector) minus(w vector) vector { return v.plus(w, -1) }

// plus returns v + scale × w.
func (v vector) plus(w vector, scale float64) vector {
	for i := range v {
		v[i] += scale * w[i]
	}
	return v
}

func (v vector) length() float64 {
	sum := 0.0
	for _, x := range v {
		sum += x * x
	}
	return math.Sqrt(sum)
}
