package records

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
)

var job = nonce.Prefix + nonce.JobID{1}.String()

func TestKeysOfJobsAreRecognized(t *testing.T) {
	for key, want := range map[string][2]bool{job: {true, true}, job + "/lease": {true, false}, "work/notes": {}, "color": {}} {
		require.Equal(t, want, [2]bool{IsKey(key), IsDefinition(key)}, key)
	}
}

func TestCellsOfEachRecord(t *testing.T) {
	for _, tt := range []struct {
		part, value string
		want        []nonce.Range
	}{
		{"/lease", `{"cells":"1,4:6"}`, []nonce.Range{{Start: 1, End: 2}, {Start: 4, End: 6}}},
		{"/done/0", `{"cells":"0:3"}`, []nonce.Range{{End: 3}}},
		{"/journal/0", `{"runs":[{"cell":"8"},{"cell":"2","error":"exit status 1"},{"cell":"7"}]}`, []nonce.Range{{Start: 7, End: 9}}},
		{"/done/0", "malformed", nil},
		{"/status", "{}", nil},
	} {
		cells, leased := Cells(job+tt.part, []byte(tt.value))
		require.Equal(t, tt.want, slices.Collect(cells), tt.part)
		require.Equal(t, tt.part == "/lease", leased)
	}
}
