// This file runs discovery and the peer cache, which lets a restarted node rejoin without a bootstrap peer.

package join

import (
	"context"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/discovery"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

const (
	// PeersFile is the name of the peer cache in the data directory.
	PeersFile = "peers.json"

	// The cache is first written after peersFirst and then every peersEvery, which bounds what a crash loses. A write is
	// typically at most 40 KB. Guesses.
	peersFirst = 10 * time.Second
	peersEvery = 5 * time.Minute
)

// ReadPeers reads the peer cache. An unreadable file is logged and does not prevent the start.
func ReadPeers(dir string, log *slog.Logger) []discovery.Remembered {
	if dir == "" {
		return nil
	}
	peers, err := bootstrap.ReadPeers(filepath.Join(dir, PeersFile), time.Now())
	if err != nil {
		log.Warn("cannot read the peer cache; starting without it", "error", err)
	}
	remembered := make([]discovery.Remembered, len(peers))
	for i, p := range peers {
		remembered[i] = discovery.Remembered(p)
	}
	return remembered
}

// writePeers writes the peer cache. If there are no peers to write, it keeps the existing file.
func writePeers(ctx context.Context, d *discovery.Discovery, dir string) error {
	if dir == "" {
		return nil
	}
	remembered := d.Remembered(ctx)
	if len(remembered) == 0 || ctx.Err() != nil {
		return nil
	}
	peers := make([]bootstrap.Peer, len(remembered))
	for i, r := range remembered {
		peers[i] = bootstrap.Peer(r)
	}
	return bootstrap.WritePeers(filepath.Join(dir, PeersFile), peers)
}

// Discovery runs d, and keeps the peer cache in dir unless that is "".
func Discovery(d *discovery.Discovery, dir string, log *slog.Logger) feature.Feature {
	failing := false // only the first failure of a series is logged
	write := func(ctx context.Context) {
		err := writePeers(ctx, d, dir)
		if err != nil && !failing {
			log.Warn("cannot write the peer cache; will retry", "error", err, "every", peersEvery)
		}
		failing = err != nil
	}
	save := func(ctx context.Context) error {
		for wait := peersFirst; ; wait = peersEvery {
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(wait):
				write(ctx)
			}
		}
	}
	return feature.Feature{
		Run: func(ctx context.Context) error {
			defer write(context.Background()) // the final list
			return feature.RunAll(ctx, d.Run, save)
		},
		Metrics: func(_ context.Context, m *feature.Metrics) { discoveryMetrics(m, d.Counters()) },
	}
}

func discoveryMetrics(m *feature.Metrics, d discovery.Counters) {
	m.Counter("p2pnode_discovery_advertisements_total", "Records put into the DHT.", d.Advertisements, "", "")
	m.Counter("p2pnode_discovery_advertisement_failures_total", "Records that could not be put into the DHT.", d.AdvertiseFailures, "", "")
	m.Counter("p2pnode_discovery_lookups_total", "DHT lookups for nodes of this network.", d.Lookups, "", "")
	m.Counter("p2pnode_discovery_lookup_failures_total", "DHT lookups that did not complete.", d.LookupFailures, "", "")
	m.Counter("p2pnode_discovery_found_total", "Peers discovered with a dialable address.", d.Found, "", "")
	m.Gauge("p2pnode_discovery_candidates", "Known peers that are candidates for dialling.", float64(d.Candidates), "", "")
	m.Gauge("p2pnode_discovery_view", "Peers in the random sample of the network.", float64(d.View), "", "")
	m.Gauge("p2pnode_discovery_neighbours", "Connected peers of this network.", float64(d.Neighbours), "", "")
	m.Gauge("p2pnode_discovery_chosen", "Neighbours that this node selected itself.", float64(d.Chosen), "", "")
	m.Counter("p2pnode_discovery_spared_total", "Connections closed because they were not needed.", d.Spared, "", "")
	if !d.LastAdvertise.IsZero() {
		m.Gauge("p2pnode_discovery_last_advertise_age_seconds", "Time since this node's record was last put into the DHT.",
			time.Since(d.LastAdvertise).Seconds(), "", "")
	}
	m.Counters("p2pnode_discovery_exchanges_total", "Peer exchanges started by this node.", "result", feature.Counts{
		"ok": d.Exchanges, "failed": d.ExchangesFailed, "malformed": d.ExchangesMalformed,
	})
	m.Counters("p2pnode_discovery_served_total", "Peer exchanges requested by other nodes.", "result", feature.Counts{
		"ok": d.Served, "refused": d.ServeRefused, "failed": d.ServeFailed,
	})
	m.Counter("p2pnode_discovery_records_total", "Signed peer records received in peer exchanges.", d.RecordsTaken, "", "")
	m.Counters("p2pnode_discovery_dropped_total", "Discovered peer information that was discarded.", "reason", feature.Counts{
		"queue": d.Dropped.Queue, "address": d.Dropped.Address, "record": d.Dropped.Record, "room": d.Dropped.Room,
		"pushes": d.Dropped.Pushes, "frame": d.Dropped.Frame,
	})
	m.Counters("p2pnode_discovery_dials_total", "Dials of discovered peers.", "result", feature.Counts{
		"ok": d.DialsOK, "refused": d.DialsRefused, "timeout": d.DialsTimeout, "other": d.DialsOther,
	})
	m.Gauge("p2pnode_dht_routing_table", "Peers in the DHT routing table.", float64(d.RoutingTable), "", "")
}
