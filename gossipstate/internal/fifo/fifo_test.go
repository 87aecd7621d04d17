package fifo

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAQueueBehavesLikeASlice(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	var q Queue[int]
	var model []int
	for i := range 10_000 {
		if len(model) > 0 && rng.IntN(100) < 48 {
			require.Equal(t, model[0], q.Pop())
			model = model[1:]
		} else {
			q.Push(i)
			model = append(model, i)
		}
		require.Equal(t, len(model), q.Len())
		require.True(t, slices.Equal(model, q.All()))
	}
}

func TestAQueueOfSteadyLengthStopsGrowing(t *testing.T) {
	q := Of(make([]int, 1000))
	for i := range 100_000 {
		q.Push(i)
		q.Pop()
	}
	require.Less(t, cap(q.array), 2000)
}
