package callback

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// pipe accepts writes once read is closed, and takes delay for each.
type pipe struct {
	read  chan struct{}
	delay time.Duration
	text  bytes.Buffer
}

func (p *pipe) Write(line []byte) (int, error) {
	<-p.read
	time.Sleep(p.delay)
	return p.text.Write(line)
}

func TestStalledLoggerGetsTheOldestLinesAndTheNumberOfTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &pipe{read: make(chan struct{})}
		log, q := QueueLog(slog.New(slog.NewTextHandler(out, nil)))
		log.Info("first")
		synctest.Wait()
		reused := []int{0}
		for reused[0] = range MaxQueued + 7 {
			log.With("part", "a").Info("next", "list", reused)
		}
		require.EqualValues(t, 7, q.Dropped())

		close(out.read)
		q.Flush()
		lines := strings.Split(strings.TrimSpace(out.text.String()), "\n")
		require.Len(t, lines, 1+MaxQueued+1)
		for i, line := range lines[1 : 1+MaxQueued] {
			require.Contains(t, line, fmt.Sprintf("part=a list=[%d]", i))
		}
		require.Contains(t, lines[1+MaxQueued], "not read in time\" lines=7")
	})
}

func TestFlushWaitsOnceForAStalledOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q Queue
		out, began := &pipe{read: make(chan struct{})}, time.Now()
		defer close(out.read)
		fmt.Fprintln(q.Writer(out), "line")
		q.Flush()
		q.Flush()
		require.Equal(t, FlushTimeout, time.Since(began))
	})
}

func TestFlushGivesUpOnASlowOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q Queue
		out, began := &pipe{read: make(chan struct{}), delay: FlushTimeout * 2 / 5}, time.Now()
		close(out.read)
		for range 4 {
			fmt.Fprintln(q.Writer(out), "line")
		}
		q.Flush()
		require.Equal(t, FlushTimeout, time.Since(began))
		q.Flush()
		require.Equal(t, strings.Repeat("line\n", 4), out.text.String())
	})
}

func TestNestedComponentsShareAQueue(t *testing.T) {
	outer, q := QueueLog(slog.Default())
	_, inner := QueueLog(outer.With("part", "inner"))
	require.Same(t, q, inner)
	_, inner = QueueLog(q.Logger(slog.DiscardHandler))
	require.Same(t, q, inner)
}
