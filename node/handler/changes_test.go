package handler_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/broadcast"
	"github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/handler"
	"github.com/p2pnode/p2pnode/node/query"
)

// recordChange appends a change of a key to the file "log".
const recordChange = `read -r v; echo $P2PNODE_CHANGE $P2PNODE_NAME $v >>log`

func awaitSucceeded(t *testing.T, s *handler.Set, runs uint64) {
	t.Helper()
	await(t, func() bool { return s.Statuses()[0].Succeeded >= runs })
}

func TestStateHandlerCatchesUpOnlyOnWhatChanged(t *testing.T) {
	n, h := start(t, nil), script("state:", recordChange)
	for _, key := range []string{"changed", "deleted", "renewed", "same"} {
		n.set(key, "1")
	}
	_, stop := n.handle(h)
	stop()
	n.set("changed", "2")
	n.set("changed", "3")
	n.set("renewed", "1")
	n.set("~/new", "1")
	_, err := n.topic().Delete(t.Context(), "deleted", replica.WriteOptions{})
	require.NoError(t, err)
	s, stop := n.handle(h)
	awaitSucceeded(t, s, 3)
	stop()
	n.handle(h)
	n.set("renewed", "1")
	n.set("last", "1")
	n.awaitLines("log", "put changed 3", "put ~/new 1", "del deleted", "put last 1")
}

func TestStateHandlerKeepsEveryKeyOfALargeBatch(t *testing.T) {
	n := start(t, nil)
	s, _ := n.handle(script("state:", `exec sleep 600`))
	var batch []gossipstate.Mutation
	for i := range 1000 {
		batch = append(batch, gossipstate.Mutation{Key: fmt.Sprint("k", i), Value: []byte("x")})
	}
	_, err := n.topic().Write(t.Context(), batch...)
	require.NoError(t, err)
	await(t, func() bool { status := s.Statuses()[0]; return status.Running && status.Waiting == len(batch)-1 })
	require.Zero(t, s.Statuses()[0].Dropped+s.Statuses()[0].Gaps)
}

func TestLostStoreTriggersNoDeleteHandlers(t *testing.T) {
	n, h := start(t, nil), script("state:", recordChange)
	h.From = []string{"*"}
	n.set("a", "1")
	_, stop := n.handle(h)
	stop()
	empty := start(t, nil)
	empty.dir = n.dir
	s, _ := empty.handle(h)
	require.Equal(t, 1, s.Statuses()[0].Waiting)
	require.NoError(t, empty.Join(t.Context(), n.Addrs()...))
	empty.set("b", "1")
	empty.awaitLines("log", "put b 1")
	await(t, func() bool { return s.Statuses()[0].Waiting == 0 })
}

// causes trigger a handler of each stored kind.
var causes = map[string]func(*testNode, string, string){
	"broadcast:*": func(n *testNode, name, payload string) { n.send(name, payload) },
	"state:":      (*testNode).set,
}

func TestRunThatNeverBeganIsRepeated(t *testing.T) {
	for on, cause := range causes {
		n := start(t, nil)
		link := filepath.Join(n.dir, "shell")
		require.NoError(t, os.Symlink("/bin/sh", link))
		s, _ := n.handle(handler.Config{On: on, Command: []string{link, "-c", record}, Timeout: patience})
		require.NoError(t, os.Remove(link))
		cause(n, "a", "one")
		await(t, func() bool { return s.Statuses()[0].Failed >= 3 })
		require.NoError(t, os.Symlink("/bin/sh", link))
		n.awaitLines("log", "one")
	}
}

func TestRunThatKeepsBeingInterruptedIsGivenUp(t *testing.T) {
	for on, cause := range causes {
		n, h := start(t, nil), script(on, `echo $P2PNODE_NAME >>log; [ $P2PNODE_NAME = next ] || exec sleep 600`)
		s, stop := n.handle(h)
		cause(n, "hang", "")
		cause(n, "next", "")
		for run := range 3 {
			await(t, func() bool { return len(n.lines("log")) > run })
			stop()
			s, stop = n.handle(h)
		}
		n.awaitLines("log", "hang", "hang", "hang", "next")
		require.EqualValues(t, 1, s.Statuses()[0].Abandoned)
		require.Regexp(t, `^hang .*each of 3 runs$`, s.Statuses()[0].LastAbandoned)
	}
}

func TestNodeThatJoinsAfterItIsReadyReplaysNothing(t *testing.T) {
	for on, cause := range causes {
		seed := start(t, nil)
		cause(seed, "a", "old")
		time.Sleep(time.Millisecond) // the resolution of the times that are compared
		n := start(t, nil, script(on, record))
		cause(seed, "b", "new")
		require.NoError(t, n.Join(t.Context(), seed.Addrs()...))
		n.awaitLines("log", "new")
	}
}

func TestReloadAddsChangesAndRemovesHandlers(t *testing.T) {
	n := start(t, nil)
	reload := func(handlers ...handler.Config) error {
		cfg := node.DefaultConfig(node.ProfileLocal)
		cfg.Handlers, cfg.Work.Enabled = handlers, false
		return n.Reload(t.Context(), cfg)
	}
	n.send("e", "old")
	slow := script("broadcast:e", record+`; until [ -e go ]; do sleep 0.01; done; echo finished >>log`)
	require.NoError(t, reload(slow, script("query:q", "printf hi")))
	require.Error(t, reload(handler.Config{On: "state:", Command: []string{"./missing"}}))
	require.Equal(t, "hi", string(n.ask(n, "q", "").Payload))
	n.send("e", "one")
	n.send("e", "two")
	n.awaitLines("log", "one")

	require.NoError(t, reload(script("broadcast:e", record)))
	require.NoError(t, os.WriteFile(filepath.Join(n.dir, "go"), nil, 0o600))
	n.awaitLines("log", "one", "finished", "two")
	require.Equal(t, query.NoResponder, n.ask(n, "q", "").Reason)
	require.NoError(t, reload())
	require.Empty(t, n.Handlers())
}

func TestTaggedEventRunsOnlyOnSelectedMembers(t *testing.T) {
	n := start(t, nil)
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.Node.Tags, cfg.Handlers = map[string]string{"role": "web", "zone": "eu"}, []handler.Config{script("broadcast:e", record)}
	require.NoError(t, n.Reload(t.Context(), cfg))
	b, err := n.Broadcaster("")
	require.NoError(t, err)
	for _, tags := range []broadcast.Selector{"role=db", "role=web gpu", "role=", "role=web zone"} {
		_, err := b.Send(t.Context(), "e", []byte(tags), live.SendOptions{Tags: tags})
		require.NoError(t, err)
	}
	n.awaitLines("log", "role=web zone")
	_, err = b.Send(t.Context(), "e", nil, live.SendOptions{Tags: "=web"})
	require.ErrorIs(t, err, broadcast.ErrBadSelector)
}
