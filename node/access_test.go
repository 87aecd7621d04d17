package node

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/description"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

func TestAccessProblemsExplainWhyTheNodeIsNotAdmitted(t *testing.T) {
	t.Parallel()
	n := &Node{cfg: DefaultConfig(ProfileLocal), info: Info{ID: "me"}}
	authorities := []peer.ID{"a"}
	for _, c := range []struct {
		list replica.AccessList
		code string
	}{
		{replica.AccessList{}, ""},
		{replica.AccessList{Authorities: authorities}, codeNoAccessList},
		{replica.AccessList{Authorities: authorities, Held: true}, CodeNotAdmitted},
		{replica.AccessList{Authorities: authorities, Held: true, Role: gossipstate.RoleMember}, ""},
		{replica.AccessList{Authorities: authorities, Held: true, Role: gossipstate.RoleMember, Forgotten: true}, CodeForgotten},
	} {
		problems := n.accessProblems(c.list)
		if c.code == "" {
			require.Empty(t, problems)
			continue
		}
		require.Len(t, problems, 1)
		require.Equal(t, c.code, problems[0].Code)
		require.NotEmpty(t, problems[0].Hint)
	}
}

func TestAuthoritiesAdvertisedByOneMemberAreBounded(t *testing.T) {
	t.Parallel()
	authority, err := peer.Decode("12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zof979C")
	require.NoError(t, err)
	hostile, err := peer.Decode("12D3KooWGC6TvWhfapngX6wvJHMYvKpDMXPb3ZnCZ6dMoaMtimQ5")
	require.NoError(t, err)
	texts := make([]string, 200)
	for i := range texts {
		texts[i] = fmt.Sprintf("%08d", i)
	}
	members := []replica.Member{
		{ID: authority, Status: "alive", Tags: map[string]string{description.TrustTag: trustTagValue([]peer.ID{authority})}},
		{ID: hostile, Status: "alive", Tags: map[string]string{description.TrustTag: trustTagValue([]peer.ID{authority}) + "+x+" + strings.Join(texts, trustSep)}},
	}
	require.Nil(t, (&Node{}).trust(members), "an open network has none")
	all := (&Node{info: Info{Authorities: []peer.ID{authority}}}).trust(members)
	require.Equal(t, Trust{Authority: authority.String(), Members: 2}, all[0])
	require.Len(t, all, maxAuthorities-1, "one text is no end of an id")
}

// An authority with a new disk must not assume that the network is new, on the first start or any later one. It logs
// that it is waiting.
func TestAuthorityThatLostItsStoreDoesNotStartWithAnEmptyList(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "the-authority-of-this-network")
	cfg.Network.MDNS = false
	key, err := makeIdentity(cfg.IdentityPath(), testseed.Reader(t))
	require.NoError(t, err)
	id, err := peer.IDFromPrivateKey(key)
	require.NoError(t, err)
	cfg.Network.Authorities = []string{id.String()}
	begins := func(newList bool) bool {
		t.Helper()
		waits := make(chan struct{})
		n, err := New(cfg, Options{NewList: newList, Logger: slog.New(heard{slog.DiscardHandler, "lost its access list", waits})})
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- n.Run(ctx) }()
		defer func() { cancel(); require.NoError(t, <-done) }()
		select {
		case <-n.Ready():
			return true
		case <-waits:
			return false
		}
	}
	state := filepath.Join(cfg.DataDir, storeFile)
	require.False(t, begins(false), "an old identity, a new disk")
	require.False(t, begins(false), "the store that the first start made")
	require.NoError(t, MakeStore(cfg.DataDir, id))
	require.True(t, begins(false), "as init leaves it")
	require.True(t, begins(false), "it has its list")

	file, err := os.ReadFile(state)
	require.NoError(t, err)
	require.Contains(t, string(file), cfg.Node.Name)
	require.NoError(t, os.WriteFile(state, bytes.ReplaceAll(file, []byte(cfg.Node.Name), []byte("The-authority-of-this-network")), 0o600))
	require.False(t, begins(false), "one record of it is damaged")
	require.False(t, begins(false))
	require.True(t, begins(true), "it is told to")
	require.True(t, begins(false))

	require.NoError(t, os.WriteFile(state, make([]byte, 64<<10), 0o600))
	require.False(t, begins(false), "a damaged store is moved aside")
	require.False(t, begins(false))
}

// heard is a log handler that closes said at the first record whose message contains text.
type heard struct {
	slog.Handler
	text string
	said chan struct{}
}

func (h heard) Enabled(context.Context, slog.Level) bool { return true }

func (h heard) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, h.text) {
		close(h.said)
	}
	return nil
}

func (h heard) WithAttrs([]slog.Attr) slog.Handler { return h }
func (h heard) WithGroup(string) slog.Handler      { return h }

// A user who copies an identity to another machine may already have run init there.
func TestIdentityCountsAsNewOnlyWithTheStoreCreatedForIt(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "a")
	awaits := func() bool {
		n, err := New(cfg, Options{keySource: testseed.Reader(t)})
		require.NoError(t, err)
		defer n.Close()
		awaits, err := n.awaitsList()
		require.NoError(t, err)
		return awaits
	}
	require.False(t, awaits(), "all is new")
	require.False(t, awaits(), "the first start came to nothing")
	require.NoError(t, os.Remove(cfg.IdentityPath()))
	_, err := makeIdentity(cfg.IdentityPath(), testseed.Reader(t))
	require.NoError(t, err)
	require.True(t, awaits())
}
