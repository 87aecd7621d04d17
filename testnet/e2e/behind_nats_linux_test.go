package e2e

// This file tests the product in networks whose members can reach each other only through kubo's relays.

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/internal/lab"
	"github.com/p2pnode/p2pnode/testnet/testkit/need"
)

// Symmetric NATs prevent hole punching, so every connection uses a relay. There are more members than a node has neighbours.
func TestLargeQueryReachesMembersAtTheirOwnRelays(t *testing.T) {
	const members = 20
	hosts := newLab(t, members, slices.Repeat([]lab.NAT{lab.Symmetric}, members)...)
	n, pongs := newFaultNet(t, hosts), map[string]string{}
	var previous []string
	for i := range members {
		relay := startKuboOn(t, hosts, i).addr
		name := n.placed(t, n.start(t, members+i, previous, "--static-relay", relay))
		pongs[name], previous = "pong", []string{relay + "/p2p-circuit/p2p/" + n.plan.Nodes[members+i].ID}
	}
	for name := range pongs {
		n.queryGives(name, 0, pongs, "ping", "--timeout", "30s")
	}
}

// A node that waited for its old connection to time out would be declared dead.
func TestNodeThatChangesNetworksStaysAlive(t *testing.T) {
	t.Parallel()
	for name, transport := range map[string]string{"tcp": "/tcp/4001", "quic": "/udp/4001/quic-v1"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hosts := newLab(t, 1, lab.Symmetric, lab.Symmetric)
			relay, n := strings.Replace(startKubo(t, hosts).addr, "/tcp/4001", transport, 1), newFaultNet(t, hosts)
			first := n.placed(t, n.start(t, 1, nil, "--private", "--static-relay", relay))
			token := strings.TrimSpace(n.cli(first, "access", "invite"))
			laptop := n.placed(t, n.start(t, 2, nil, "--invite", token))
			n.becomes(n.within(soon), first, laptop, "alive")

			moved := time.Now()
			require.NoError(t, hosts.Roam(2, netip.MustParseAddr("11.0.99.99")))
			n.set(first, "color", "teal")
			n.sees(n.within(soon), laptop, "color", "teal")
			t.Logf("the write arrived %v after the move", time.Since(moved))
			n.placed(t, laptop)
			n.set(laptop, "shape", "round")
			n.sees(n.within(soon), first, "shape", "round")
			n.never(n.wakes([]string{first}, laptop, moved), "dead", moved)
		})
	}
}

func TestHealthNamesARelaysLimitForOneAddress(t *testing.T) {
	t.Parallel()
	const limit = 8
	hosts := newLab(t, 1)
	office, err := hosts.AddNAT(lab.Cone, limit+1)
	require.NoError(t, err)
	k, n := startKubo(t, hosts), newFaultNet(t, hosts)
	for i := range limit {
		n.placed(t, n.start(t, office+i, nil, "--static-relay", k.addr))
	}
	ninth := n.start(t, office+limit, nil, "--static-relay", k.addr)
	explained := func() (any, bool) {
		out, _ := n.run(ninth, "", "health", "--json")
		return out, strings.Contains(out, "limits the connections from one IP address") && strings.Contains(out, "kubo serves 8 nodes")
	}
	n.poll(n.within(soon), "the cause over TCP", explained)
	n.kill(ninth)
	n.start(t, office+limit, nil, "--static-relay", strings.Replace(k.addr, "/tcp/4001", "/udp/4001/quic-v1", 1))
	n.poll(n.within(soon), "the cause over QUIC", explained)

	// The remedy that the guide gives.
	k.configure("Swarm.ResourceMgr.Allowlist", fmt.Sprintf(`["/ip4/%s"]`, hosts.Addr(office)))
	k.configure("Swarm.RelayService.MaxReservationsPerIP", "64")
	k.kill()
	k.start()
	for i := range limit + 1 {
		n.placed(t, n.plan.Nodes[office+i].Name)
	}
}

func (k *kubo) configure(key, value string) {
	require.NoError(k.t, k.spawn("config", "--json", key, value).Wait(), k.output())
}

func TestVisitToTheDHTLeavesOnlyTheRelayConnected(t *testing.T) {
	t.Parallel()
	hosts := newLab(t, 3, lab.Cone)
	relay, entry, other := startKuboOn(t, hosts, 0), startKuboOn(t, hosts, 1), startKuboOn(t, hosts, 2)
	require.NoError(t, other.spawn("swarm", "connect", entry.addr).Wait(), other.output())
	n := newFaultNet(t, hosts)
	name := n.placed(t, n.start(t, 3, nil, "--private", "--static-relay", relay.addr, "--rendezvous", entry.addr))
	n.poll(n.within(soon), "the visit", func() (any, bool) {
		out, _ := n.run(name, "", "health", "--json")
		return out, strings.Contains(out, "announced in the DHT")
	})
	n.poll(n.within(soon), "the connections of the visit to end", func() (any, bool) {
		peers, err := n.client(name).Peers(t.Context())
		require.NoError(t, err)
		return peers, len(peers) > 0 && !slices.ContainsFunc(peers, func(p api.Peer) bool { return !strings.HasSuffix(relay.addr, p.ID) })
	})
}

func TestWholeProductWorksBehindNATs(t *testing.T) {
	t.Parallel()
	const relays, readerHost = 3, 6
	hosts := newLab(t, relays, lab.Cone, lab.Symmetric, lab.Cone, lab.Symmetric)
	n := newFaultNet(t, hosts)
	var members, voters []string
	for _, pn := range n.plan.Nodes[relays:readerHost] {
		members = append(members, pn.Name)
		voters = append(voters, strconv.Quote(strings.TrimSpace(n.cli(pn.Name, "init", "--quiet", "--profile", "wan"))))
	}
	first, symmetric, third := members[0], members[1], members[2]
	var started []*testnet.Child // a voter is ready only once the others run
	for i, name := range members {
		works := name != first // so the job and its result must cross the NATs
		n.settings(t, relays+i, fmt.Sprintf("consensus.voters = [%s]\n%senabled = %t\n", strings.Join(voters, ", "), oneThread, works))
		flags := []string{"--static-relay", startKuboOn(t, hosts, i).addr, "--topic", "main", "--topic", "prices"}
		if name == first {
			flags = append(flags, "--private")
		} else {
			flags = append(flags, "--invite", strings.TrimSpace(n.cli(first, "access", "invite")))
		}
		started = append(started, n.spawn(t, relays+i, nil, flags...))
		n.poll(n.within(soon), name+" to have a relayed address", func() (any, bool) {
			out, err := runIn("", n.l.Binary, "--home", n.l.Home(name), "id", "--addrs")
			return err, strings.Contains(out, "/p2p-circuit")
		})
	}
	for i, c := range started {
		n.awaitReady(t, relays+i, c)
	}
	pongs := map[string]string{}
	for _, name := range members {
		pongs[name] = "pong"
		for _, other := range members {
			n.becomes(n.within(soon), name, other, "alive")
		}
	}

	t.Log("--wait all and a watch")
	for _, name := range members {
		require.Contains(t, n.cli(name, "state", "set", "app/"+name, "written", "--wait", "all"), "2 of 2")
	}
	var watched []string
	for e, err := range n.client(symmetric).WatchState(n.within(soon), api.WatchOptions{Prefix: "live/"}) {
		require.NoError(t, err)
		if e.Kind == api.EventPut {
			watched = append(watched, e.Value.Key)
		}
		if len(watched) == 2 {
			break
		}
		writer := []string{first, third}[len(watched)]
		n.set(writer, "live/"+writer, "written")
	}
	require.Equal(t, []string{"live/" + first, "live/" + third}, watched)

	t.Log("a query and a lock")
	for _, name := range members {
		n.queryGives(name, 0, pongs, "ping", "--timeout", "30s")
		n.useLock(name)
	}

	t.Log("a nonce job")
	require.Contains(t, n.cli(first, genesisJob...), genesisHash)

	t.Log("a backup")
	backup := filepath.Join(t.TempDir(), "backup.ndjson")
	n.cli(symmetric, "backup", backup)
	n.cli(symmetric, "state", "verify", backup)

	t.Log("a feed")
	n.cli(first, "access", "publish", "prices")
	n.cli(first, "state", "set", "tea", "3", "--topic", "prices", "--wait", "all")
	link, err := invite.ParseLink(strings.TrimSpace(n.cli(first, "link", "prices")))
	require.NoError(t, err)
	require.Len(t, link.Peers, len(members))
	link.Peers = slices.DeleteFunc(link.Peers, func(p peer.AddrInfo) bool { return p.ID.String() != n.plan.Nodes[relays].ID })
	reader := n.start(t, readerHost, nil, "--link", link.String()) // it must learn of the other members from the first
	readsPrice := func(want string) {
		n.poll(n.within(2*soon), "the reader to have the price "+want, func() (any, bool) {
			out, _ := n.run(reader, "", "state", "get", "tea", "--topic", "prices")
			return out, strings.TrimSpace(out) == want
		})
	}
	readsPrice("3")
	n.kill(first)
	killed := time.Now()
	n.cli(symmetric, "state", "set", "tea", "4", "--topic", "prices")
	readsPrice("4")
	t.Logf("the reader had the next write %v after its member was killed", time.Since(killed))
}

func TestBrowserFollowsANodeThroughARelay(t *testing.T) {
	t.Parallel()
	const client = "../../gossipstate/js"
	if _, err := os.Stat(client + "/node_modules/@libp2p/circuit-relay-v2"); err != nil {
		need.Missing(t, "needs 'npm ci' in %s", client)
	}
	need.Programs(t, "chromium")
	hosts := newLab(t, 1, lab.Symmetric, lab.Symmetric)
	k, n := startKubo(t, hosts), newFaultNet(t, hosts)
	k.configure("Addresses.Swarm", `["/ip4/0.0.0.0/tcp/4001", "/ip4/0.0.0.0/tcp/4002/ws"]`)
	k.kill()
	k.start()
	name := n.placed(t, n.start(t, 1, nil, "--static-relay", k.addr))
	address := strings.Replace(k.addr, "/tcp/4001", "/tcp/4002/ws", 1) + "/p2p-circuit/p2p/" + n.plan.Nodes[1].ID

	output, err := os.Create(filepath.Join(t.TempDir(), "output"))
	require.NoError(t, err)
	defer output.Close()
	page := exec.Command("node", client+"/test/show-page.js", address)
	page.Stdout, page.Stderr = output, output
	input, err := page.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, hosts.Start(2, page))
	for _, color := range []string{"teal", "amber"} {
		n.set(name, "color", color)
		n.poll(n.within(2*soon), "the page to show "+color, func() (any, bool) {
			text, _ := os.ReadFile(output.Name())
			return string(text), bytes.Contains(text, []byte(color+"\n"))
		})
		t.Log("the page shows", color)
	}
	require.NoError(t, errors.Join(input.Close(), page.Wait()))
}
