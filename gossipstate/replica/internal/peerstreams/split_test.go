package peerstreams

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
)

func rpcField(number protowire.Number, size int) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), bytes.Repeat([]byte{byte(size)}, size))
}

func rpcOf(fields ...[]byte) []byte {
	rpc := slices.Concat(fields...)
	return append(binary.AppendUvarint(nil, uint64(len(rpc))), rpc...)
}

func TestOnlyRPCsAboveTheLimitAreSplit(t *testing.T) {
	sub, message, control := rpcField(1, 10), rpcField(2, 150), rpcField(controlField, 20)
	for name, test := range map[string]struct {
		in, want []byte
		err      error
	}{
		"small":           {in: rpcOf(sub, message), want: rpcOf(sub, message)},
		"large":           {in: rpcOf(message, message, control), want: slices.Concat(rpcOf(message), rpcOf(message), rpcOf(control))},
		"large control":   {in: rpcOf(rpcField(controlField, 300), sub), want: rpcOf(sub)},
		"large message":   {in: rpcOf(rpcField(2, 300)), want: rpcOf(rpcField(2, 300))},
		"field overruns":  {in: rpcOf(message, message[:100]), err: errMalformedRPC},
		"wrong wire type": {in: rpcOf([]byte{8, 1}, message, message), err: errMalformedRPC},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := io.ReadAll(newRPCSplitter(iotest.OneByteReader(bytes.NewReader(append(test.in, rpcOf(sub)...))), 200))
			require.ErrorIs(t, err, test.err)
			if err == nil {
				require.Equal(t, append(test.want, rpcOf(sub)...), got)
			}
		})
	}
}

func FuzzRPCSplitter(f *testing.F) {
	f.Add(rpcOf(rpcField(1, 5), rpcField(2, 9), rpcField(controlField, 30)))
	f.Fuzz(func(t *testing.T, in []byte) {
		once, _ := io.ReadAll(newRPCSplitter(bytes.NewReader(in), 16))
		require.LessOrEqual(t, len(once), 2*len(in))
		twice, _ := io.ReadAll(newRPCSplitter(bytes.NewReader(once), 16))
		require.Equal(t, once, twice, "there is nothing left to split")
	})
}

func TestNoSentRPCExceedsTheLimit(t *testing.T) {
	sub, half, oversized := rpcField(subscriptionField, 10), rpcField(messageField, MaxSent/2), rpcField(messageField, MaxSent)
	require.Equal(t, [][]byte{rpcOf(sub, half)}, frameForSending(slices.Concat(sub, half)))
	require.Equal(t, [][]byte{rpcOf(sub), rpcOf(half), rpcOf(half)}, frameForSending(slices.Concat(sub, half, oversized, half)))
}
