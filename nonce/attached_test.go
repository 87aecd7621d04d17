package nonce

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLeaseWithRateMatchesTheProtocol(t *testing.T) {
	const text = `{"cells":"7","speed":"30000000"}`
	lease, err := DecodeLease([]byte(text))
	require.NoError(t, err)
	require.EqualValues(t, 30e6, lease.Rate)
	require.Equal(t, text, string(EncodeLease(lease)))
}

func TestBoardForgetsReplacedJobs(t *testing.T) {
	b, owner := NewBoard(NewKinds(ExecKind{})), ID{1}
	job := Job{Kind: "exec", Payload: []byte("sum 1\n"), Range: Range{End: 1}, Cell: 1, Attached: true}
	require.NoError(t, ExecKind{}.Complete(&job))
	for i := range int64(2 * maxWithdrawn) {
		job.Submitted = time.UnixMilli(i)
		key := Key{Job: NewJobID(owner, EncodeJob(&job)), Part: PartDefinition}.String()
		for _, value := range [][]byte{EncodeJob(&job), nil} {
			_, err := b.Apply(owner, key, value, job.Submitted)
			require.NoError(t, err)
		}
	}
	require.Empty(t, b.Jobs())
	require.Len(t, b.jobs, maxWithdrawn)
}
