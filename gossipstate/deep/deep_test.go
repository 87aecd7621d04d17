package deep

import (
	"io"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"
)

type sample struct {
	Bytes  []byte
	Lists  map[string][]string
	Nested []sample
	Next   *sample
	Pair   [2][]int
	Err    error
	Log    *slog.Logger
}

func TestACopySharesOnlyHandlesAndErrors(t *testing.T) {
	build := func() sample {
		return sample{
			Bytes: []byte("a"), Lists: map[string][]string{"k": {"v"}}, Nested: []sample{{Bytes: []byte{}}, {Bytes: []byte("b")}},
			Next: &sample{Bytes: []byte("c")}, Pair: [2][]int{{1}}, Err: io.EOF, Log: slog.Default(),
		}
	}
	original := build()
	copied := Copy(original)
	require.Equal(t, original, copied, "nil and empty lists must stay apart")
	require.Same(t, original.Log, copied.Log)
	require.ErrorIs(t, copied.Err, io.EOF)

	copied.Bytes[0], copied.Lists["k"][0], copied.Nested[1].Bytes[0], copied.Next.Bytes[0], copied.Pair[0][0] = 0, "", 0, 0, 0
	copied.Lists["other"] = nil
	require.Equal(t, build(), original)
}
