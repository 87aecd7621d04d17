package vivaldi

import (
	"encoding/hex"
	"math"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	vectorA = Coordinate{Peers: 8, Position: [8]float64{0.046875}, Height: 0.0078125, Error: 0.125}
	vectorB = Coordinate{Peers: 3, Position: [8]float64{7: -0.0625}, Error: 0.5}
)

func TestTheVectorsOfTheProtocol(t *testing.T) {
	protocol, err := os.ReadFile("../PROTOCOL.md")
	require.NoError(t, err)
	for _, c := range []Coordinate{vectorA, vectorB} {
		require.Contains(t, string(protocol), hex.EncodeToString(c.Encode()))
		decoded, err := Decode(c.Encode())
		require.NoError(t, err)
		require.Equal(t, c, decoded)
	}
	require.Contains(t, string(protocol), "rtt(A, B) = "+strconv.FormatFloat(vectorA.RTT(vectorB).Seconds(), 'f', -1, 64)+" s")
}

func malformed() [][]byte {
	return [][]byte{
		nil, vectorA.Encode()[1:], append(vectorA.Encode(), 0),
		Coordinate{Position: [8]float64{7: math.NaN()}}.Encode(), Coordinate{Position: [8]float64{-10.5}}.Encode(),
		Coordinate{Height: math.Inf(1)}.Encode(), Coordinate{Height: -1}.Encode(), Coordinate{Error: 1.5}.Encode(),
	}
}

func TestDecodeRejectsMalformedCoordinates(t *testing.T) {
	for _, b := range malformed() {
		_, err := Decode(b)
		require.ErrorIs(t, err, ErrInvalid, "%x", b)
	}
}

// Whatever decodes has one encoding, and observing it leaves this node's coordinate valid.
func FuzzDecode(f *testing.F) {
	for _, b := range append(malformed(), vectorA.Encode(), Coordinate{Position: [8]float64{10, 10}, Height: 10}.Encode()) {
		f.Add(b, int64(MaxRTT))
	}
	f.Fuzz(func(t *testing.T, b []byte, rtt int64) {
		c, err := Decode(b)
		if err != nil {
			require.ErrorIs(t, err, ErrInvalid)
			return
		}
		require.Equal(t, b, c.Encode())
		var e Estimator
		rng := rand.New(rand.NewPCG(1, 1))
		for range 8 {
			require.NoError(t, e.Observe("a", c, time.Duration(uint64(rtt)%uint64(MaxRTT+1)), rng))
			_, err := Decode(e.Coordinate().Encode())
			require.NoError(t, err)
		}
	})
}
