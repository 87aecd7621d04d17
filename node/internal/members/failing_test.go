package members

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// announcedAfter reviews a check every 5 s, where F in results is a failure, and returns in the same form what counts as failing.
func announcedAfter(check, results string) (announced string) {
	d, now := debouncer{}, time.Now()
	for _, result := range results {
		c := feature.Check{Name: check, Code: "disk-full", Status: feature.CheckWarn}
		if result == 'F' {
			c.Status = feature.CheckFail
		}
		announced += []string{".", "F"}[len(d.update([]feature.Check{c}, now))]
		now = now.Add(minReviewPause)
	}
	return announced
}

func TestOnlyAResultThatLastsIsAnnounced(t *testing.T) {
	for name, c := range map[string]struct{ check, results, want string }{
		"a full disk":                   {"storage", ".FFF...", "..FFF.."},
		"a check that flaps":            {"storage", "F.F.F.F", "......."},
		"a short recovery":              {"storage", "FF.F.FF", ".FFFFFF"},
		"a network that is forming":     {"membership", "FFFFFFFF.FFFFFFFF..", "..................."},
		"a bootstrap peer that is gone": {"bootstrap", "FFFFFFFFFFFFFF..", "............FFF."},
	} {
		require.Equal(t, c.want, announcedAfter(c.check, c.results), name)
	}
}

func TestAnnouncedCodesCountOnlyIfWellFormedAndOfThePresentProcess(t *testing.T) {
	codes := []string{"disk-full", "no-address"}
	require.Equal(t, codes, decodeFailing(7, []byte(encodeFailing(7, codes))))
	for _, value := range []string{
		"", "7", "7 ", encodeFailing(6, codes), "7 \x1b[2J", "7 " + strings.Repeat("x", maxCode+1), "7" + strings.Repeat(" x", maxCodes+1),
	} {
		require.Empty(t, decodeFailing(7, []byte(value)), "%q", value)
	}
}

func TestAnnouncedTimesThatCannotBeTrueAreIgnored(t *testing.T) {
	now := time.Unix(1000, 0)
	require.Equal(t, map[string]int64{"a": 900}, decodeAbsent([]byte(`{"a":900,"b":1001,"c":-1}`), now))
	require.Empty(t, decodeAbsent([]byte(`{"a":900,"b":"x"}`), now))
}
