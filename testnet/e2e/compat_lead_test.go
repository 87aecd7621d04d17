package e2e

// This file covers the lead of a node's clock, which release 0.7 stores. The fixture is the data directory of n1, whose clock was
// two hours ahead of those of its two neighbours. It holds app/own and app/other, which n1 and n2 wrote to live for an hour. By
// the clock of n1, their expiries have therefore passed.

import (
	"encoding/binary"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

const (
	leadVersion = "0.7/lead" // for fixtureManifest.version
	clockLead   = 2 * time.Hour
)

func TestMakeFixturesOfLead(t *testing.T) {
	if *updateFixtures != "0.7" {
		t.Skip("run it with -update-fixtures 0.7")
	}
	n := upClocks(t, wrongClocks(t, testbin.Source(t, "0.7")), clockLead, 0, 0)
	n.poll(n.within(soon), "n1 to store its lead", func() (any, bool) {
		n.cli("n1", "state", "set", "app/own", "held", "--ttl", "1h", "--wait", "all")
		value, err := n.client("n2").Get(n.within(soon), "app/own", "")
		return value, err == nil && time.Until(value.Expires.Time) < clockLead
	})
	n.cli("n2", "state", "set", "app/other", "held", "--ttl", "1h", "--wait", "all")
	p, err := n.l.Load()
	require.NoError(t, err)
	m := fixtureManifest{Commit: testbin.Commits["0.7"], Network: n.l.Network(), Self: p.Nodes[0].ID, Members: map[string]string{}}
	for _, pn := range p.Nodes {
		m.Members[pn.ID] = pn.Name
		m.Entries = append(m.Entries, n.entriesOf("n1", pn.ID)...)
	}
	require.Len(t, m.Entries, 2)
	n.terminate("n1")
	m.Made = time.Now().UTC()
	manifest, err := json.MarshalIndent(m, "", "\t")
	require.NoError(t, err)
	copyFiles(t, n.l.Home("n1"), filepath.Join(fixtureDir(leadVersion), "home"), []string{"identity.key", "state.db"})
	require.NoError(t, os.WriteFile(filepath.Join(fixtureDir(leadVersion), "manifest.json"), manifest, 0o644))
}

func TestCompatFixtureOfLeadExpiresNoKeyEarly(t *testing.T) {
	lead, _ := binary.Varint(localRecord(t, filepath.Join(fixtureDir(leadVersion), "home"), "clock-lead"))
	require.InDelta(t, clockLead, lead, float64(time.Minute))

	m := fixtureManifest{version: leadVersion}
	require.NoError(t, json.Unmarshal(m.read(t, "manifest.json"), &m))
	atTime(t, m.Made.Add(clockLead), func(t *testing.T) {
		r := m.openHome(t)
		topic, err := r.Topic("main")
		require.NoError(t, err)
		for range 5 {
			for _, key := range []string{"app/own", "app/other"} {
				_, err := topic.Get(t.Context(), key, "")
				require.NoError(t, err, "%s after %s", key, time.Since(m.Made)-clockLead)
			}
			time.Sleep(12 * time.Minute)
		}
	})
}
