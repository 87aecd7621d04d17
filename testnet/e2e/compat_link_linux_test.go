package e2e

// This file covers what release 0.6 began to store on readers: network.link, and the known nodes. Both hold addresses,
// so the nodes run in a lab, where those are the same in every run. The fixture is a private network that publishes the
// topic prices:
//
//	n1  the authority, and the only member that the link names
//	n2  a member that joined after the link was made
//	n3  a reader with the link in its config.toml. It has no peers.json, so only its store names n2.

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

var linkFixtures = filepath.Join(fixtureDir("0.6"), "linked")

// linkFiles are the fixtures of each node, from its data directory.
var linkFiles = map[string][]string{
	"n1": {"identity.key", "network.json", "state.db"},
	"n2": {"identity.key", "network.json", "state.db"},
	"n3": {"identity.key", "network.json", "state.db", "config.toml"},
}

// The hosts of the fixture's nodes.
const (
	linkAuthority = iota
	linkMember
	linkReader
	linkHosts
)

func TestMakeFixturesOfLink(t *testing.T) {
	if *updateFixtures != "0.6" {
		t.Skip("run it with -update-fixtures 0.6")
	}
	n := newFaultNet(t, newLab(t, linkHosts))
	n.testNet = n.using(testbin.Release(t, "0.6"))
	n.start(t, linkAuthority, nil, "--private", "--topic", "prices")
	n.cli("n1", "access", "publish", "prices")
	link := strings.TrimSpace(n.cli("n1", "link", "prices"))
	n.set("n1", "tea", "3")
	token := strings.TrimSpace(n.cli("n1", "access", "invite"))
	n.start(t, linkMember, nil, "--invite", token, "--topic", "prices")
	n.becomes(n.within(soon), "n1", "n2", "alive")
	n.sees(n.within(soon), "n2", "tea", "3")

	n.settings(t, linkReader, fmt.Sprintf("[network]\nlink = %q\n", link))
	n.start(t, linkReader, nil)
	n.sees(n.within(soon), "n3", "tea", "3")
	n.poll(n.within(soon), "the reader to store the member", func() (any, bool) {
		db, err := os.ReadFile(n.storeOf("n3"))
		redo, _ := os.ReadFile(n.storeOf("n3") + ".redo") // it may not exist
		return err, strings.Contains(string(db)+string(redo), `"ID":"`+n.plan.Nodes[linkMember].ID)
	})
	for _, name := range []string{"n3", "n2", "n1"} {
		n.terminate(name)
		copyFiles(t, n.l.Home(name), filepath.Join(linkFixtures, name), linkFiles[name])
	}
}

func TestCompatFixtureOfLinkHasEveryRecord(t *testing.T) {
	reader := filepath.Join(linkFixtures, "n3")
	config, err := os.ReadFile(filepath.Join(reader, "config.toml"))
	require.NoError(t, err)
	var text string
	_, err = fmt.Sscanf(string(config), "[network]\nlink = %q", &text)
	require.NoError(t, err)
	link, err := invite.ParseLink(text)
	require.NoError(t, err)
	require.Equal(t, "prices", link.Topic)
	require.Len(t, link.Peers, 1)
	require.Equal(t, fixtureID(t, filepath.Join(linkFixtures, "n1")), link.Peers[0].ID)

	member := fixtureID(t, filepath.Join(linkFixtures, "n2"))
	require.Contains(t, string(localRecord(t, reader, "known-nodes")), member.String())
}

func TestCompatFixtureOfLinkKeepsTheStoreAndFindsAMemberThatTheLinkLacks(t *testing.T) {
	t.Parallel()
	n := newFaultNet(t, newLab(t, linkHosts))
	for _, name := range []string{"n2", "n3"} {
		copyFiles(t, filepath.Join(linkFixtures, name), n.l.Home(name), linkFiles[name])
	}
	n.spawn(t, linkReader, nil) // it is not ready until it has reached a member
	n.poll(n.within(soon), "the value in the reader's store", func() (any, bool) {
		out, _ := n.run("n3", "", "state", "get", "tea")
		return out, out == "3\n"
	})
	n.start(t, linkMember, nil, "--topic", "prices")
	n.set("n2", "tea", "4")
	n.sees(n.within(soon), "n3", "tea", "4")
}

func TestCompatFixtureOfLinkServesANewReader(t *testing.T) {
	t.Parallel()
	n := newFaultNet(t, newLab(t, linkHosts))
	copyFiles(t, filepath.Join(linkFixtures, "n1"), n.l.Home("n1"), linkFiles["n1"])
	copyFiles(t, filepath.Join(linkFixtures, "n3"), n.l.Home("n3"), []string{"config.toml"})
	n.start(t, linkAuthority, nil, "--topic", "prices")
	n.start(t, linkReader, nil)
	n.sees(n.within(soon), "n3", "tea", "3")
}

// linkRecordFixtures covers the link record, which release 0.7 began to store. Node n1 is an open network. Node n2 has a link to it
// in its config.toml, and wrote app/offline before it had ever reached n1. Only the record shows that its store is for that network.
var linkRecordFixtures = filepath.Join(fixtureDir("0.7"), "linked")

func TestMakeFixturesOfLinkRecord(t *testing.T) {
	if *updateFixtures != "0.7" {
		t.Skip("run it with -update-fixtures 0.7")
	}
	n := newFaultNet(t, newLab(t, 2))
	n.testNet = n.using(testbin.Release(t, "0.7"))
	n.start(t, 0, nil)
	n.set("n1", "app/tea", "3")
	link := strings.TrimSpace(n.cli("n1", "link", "main"))
	n.terminate("n1")
	n.settings(t, 1, fmt.Sprintf("[network]\nlink = %q\n", link))
	n.spawn(t, 1, nil) // it is not ready until it has reached a member
	n.poll(n.within(soon), "the write", func() (any, bool) {
		_, err := runIn("", n.l.Binary, "--home", n.l.Home("n2"), "state", "set", "app/offline", "kept")
		return err, err == nil
	})
	n.terminate("n2")
	n.pack(linkRecordFixtures, "n1", "n2")
}

func TestCompatFixtureOfLinkRecordKeepsAnOfflineWrite(t *testing.T) {
	t.Parallel()
	n := newFaultNet(t, newLab(t, 2))
	for _, name := range []string{"n1", "n2"} {
		unpack(t, linkRecordFixtures, name, n.l.Home(name))
	}
	require.Contains(t, string(localRecord(t, n.l.Home("n2"), "link")), fixtureID(t, n.l.Home("n1")).String())
	n.start(t, 0, nil)
	n.start(t, 1, nil)
	n.sees(n.within(soon), "n1", "app/offline", "kept")
	n.sees(n.within(soon), "n2", "app/tea", "3")
}
