package board

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
)

func TestLeaseWithRateMatchesTheProtocol(t *testing.T) {
	const text = `{"cells":"7","speed":"30000000"}`
	lease, err := DecodeLease([]byte(text))
	require.NoError(t, err)
	require.EqualValues(t, 30e6, lease.Rate)
	require.Equal(t, text, string(EncodeLease(lease)))
}

func TestBoardForgetsReplacedJobs(t *testing.T) {
	b, owner := NewBoard(nonce.NewKinds(nonce.ExecKind{})), nonce.ID{1}
	job := nonce.Job{Kind: "exec", Payload: []byte("sum 1\n"), Range: nonce.Range{End: 1}, Cell: 1, Attached: true}
	require.NoError(t, nonce.ExecKind{}.Complete(&job))
	for i := range int64(2 * maxWithdrawn) {
		job.Submitted = time.UnixMilli(i)
		key := Key{Job: nonce.NewJobID(owner, EncodeJob(&job)), Part: PartDefinition}.String()
		for _, value := range [][]byte{EncodeJob(&job), nil} {
			_, err := b.Apply(owner, key, value, job.Submitted)
			require.NoError(t, err)
		}
	}
	require.Empty(t, b.Jobs())
	require.Len(t, b.jobs, maxWithdrawn)
}
