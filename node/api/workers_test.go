package api_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
	"github.com/p2pnode/p2pnode/nonce"
)

func ownerText(id nonce.ID) string { return replica.PeerOf(gossipstate.ID(id)).String() }

func TestWaitingJobNamesTheSubmitterToTrust(t *testing.T) {
	t.Parallel()
	waitingFor := func(cause nonce.Cause) Job {
		return jobOf(t, nonce.Progress{Submitter: nonce.ID{1}, Waiting: nonce.Waiting{Cause: cause, Workers: []nonce.ID{{2}}}})
	}
	require.Nil(t, waitingFor("").Waiting)
	for _, cause := range []nonce.Cause{nonce.Untrusted, nonce.Absent} {
		j := waitingFor(cause)
		require.Equal(t, []string{ownerText(nonce.ID{2})}, j.Waiting.Workers)
		require.Contains(t, j.Waiting.Detail, "work.submitters")
		require.Contains(t, j.Waiting.Hint, "add "+j.Submitter+" to work.submitters")
	}
	require.Equal(t, "1 worker declined the job: from-a-later-version", waitingFor("from-a-later-version").Waiting.Detail)
}

func TestWorkersAreSummedOverJobs(t *testing.T) {
	t.Parallel()
	busy, cheater, gone, idle := nonce.ID{1}, nonce.ID{2}, nonce.ID{3}, nonce.ID{4}
	got := whitebox.SumByWorker([]nonce.Contribution{
		{Worker: busy, Accepted: 2, Shares: 30, Excluded: nonce.Paused},
		{Worker: cheater, Rejected: 6, Excluded: nonce.Disregarded},
		{Worker: gone, Unconfirmed: 1, Leased: 1, Rate: 5},
		{Worker: busy, Accepted: 1, Shares: 20, Leased: 1, Rate: 7},
		{Worker: cheater, Leased: 1},
	}, []nonce.Worker{{ID: idle}, {ID: cheater}, {ID: busy}})
	require.Equal(t, []JobWorker{
		{ID: ownerText(busy), State: "working", Rate: 7, Leased: 1, Accepted: 3, Shares: 50},
		{ID: ownerText(cheater), State: "disregarded", Leased: 1, Rejected: 6},
		{ID: ownerText(gone), State: "gone", Unconfirmed: 1},
		{ID: ownerText(idle), State: "idle"},
	}, got)
}
