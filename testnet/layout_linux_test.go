package testnet

import (
	"fmt"
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Without the plan, the home directories left by an interrupted removal could not be recognized as a testnet's.
func TestThePlanOfATestnetIsRemovedLast(t *testing.T) {
	l := Layout{Dir: t.TempDir()}
	require.NoError(t, l.Save(Plan{}))
	for i := range 20 {
		require.NoError(t, os.Mkdir(l.Home(fmt.Sprintf("n%d", i)), 0o700))
	}
	watch, err := unix.InotifyInit1(unix.IN_CLOEXEC)
	require.NoError(t, err)
	defer unix.Close(watch)
	_, err = unix.InotifyAddWatch(watch, l.Dir, unix.IN_DELETE)
	require.NoError(t, err)

	require.NoError(t, l.remove())
	require.NoDirExists(t, l.Dir)
	events := make([]byte, 4096)
	n, err := unix.Read(watch, events)
	require.NoError(t, err)
	removed := regexp.MustCompile(`n[0-9]+|testnet\.json`).FindAllString(string(events[:n]), -1)
	require.Len(t, removed, 21)
	require.Equal(t, "testnet.json", removed[20])
}
