package main

import (
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/node"
)

// settingNotes are the comments in a generated config.toml, by key. The doc comments of node.Config have the details.
var settingNotes = map[string]string{
	"profile":                    "local | lan | wan: selects the defaults below",
	"node.name":                  "name shown to other members; empty: the host name",
	"node.tags":                  "labels advertised to all members, at most 512 bytes in total",
	"node.identity_file":         "relative to the data directory",
	"network.name":               "nodes of other networks are ignored",
	"network.listen":             "",
	"network.tls_cert":           "PEM certificate chain; required to listen on /wss",
	"network.tls_key":            "PEM private key; required to listen on /wss",
	"network.listen_strict":      "fail if any listen address cannot be bound",
	"network.announce":           "addresses to advertise instead of the detected ones",
	"network.announce_add":       "addresses to advertise in addition to the detected ones",
	"network.no_announce":        "IP prefixes that are never advertised, such as 10.0.0.0/8",
	"network.relay":              "auto | only | off: whether peers may reach this node through relays",
	"network.relay_service":      "act as a relay for other members",
	"network.hole_punching":      "upgrade relayed connections to direct ones",
	"network.bootstrap":          "nodes to join through: HOST:PORT or multiaddrs",
	"network.authorities":        "peer IDs of the nodes that manage the access list; empty: open network",
	"network.topics":             "state topics to join; the first is the default",
	"network.mdns":               "discover nodes on the local network",
	"network.upnp":               "request port mappings from the NAT gateway",
	"network.coordinates":        "measure and publish a network coordinate, for p2pnode rtt",
	"network.max_peers":          "start closing connections above this number",
	"network.low_peers":          "stop closing connections at this number",
	"membership.beat_interval":   "time between heartbeats, 200ms to 10s",
	"membership.beat_budget":     "bytes per second for relaying other members' heartbeats; use one value on all nodes",
	"membership.quiet":           "reduce idle traffic at the cost of slower failure detection",
	"membership.phi_suspect":     "phi above which a silent member is suspected, 1 to 100",
	"membership.suspicion_min":   "minimum time for a suspect to refute, 2.5s to 10m",
	"membership.forget_after":    "time until a dead member's state is dropped, 1m to 720h",
	"membership.max_clock_skew":  "clock difference that triggers a warning, 1s to 24h",
	"gossip.mesh_size":           "number of peers that rumors are pushed to, 2 to 12",
	"gossip.anti_entropy":        "maximum interval between state comparisons, 1s to 10m",
	"gossip.mode":                "push-pull, or pull to send and receive no rumors",
	"state.tombstone_ttl":        "how long deletions are remembered, 1m to 8760h",
	"state.max_memory":           "memory limit for the state of all members in MiB, 4 to 65536; by default at most a quarter of a container's",
	"state.history":              "number of earlier values kept for each key, 1 to 64",
	"state.keep":                 "adopt the shared keys of dead or departed members; in profile wan, on by default only with authorities",
	"state.keep_after":           "how long a member must be gone first, 1s to 360h; capped at half of forget_after",
	"broadcast.retention":        "how long this node's events stay available to late subscribers, 10s to 24h",
	"broadcast.from":             "peer IDs whose events are delivered, in addition to this node's own; empty for all",
	"consensus.voters":           "peer IDs of the 3 or 5 nodes that found the group behind locks and total order; the same on all nodes",
	"consensus.clients":          "on a voter in an open network: peer IDs that may take locks and send, in addition to the voters",
	"consensus.topic":            "topic on which the voters publish; empty: the first of network.topics",
	"consensus.election_timeout": "how long voters wait for a silent leader, 200ms to 6s",
	"work.enabled":               "work on jobs",
	"work.threads":               "0: the number of cores minus one",
	"work.submitters":            "peer IDs whose jobs this node works on, in addition to its own",
	"api.listen":                 "unix: | unix:PATH | tcp://127.0.0.1:PORT | https://HOST:PORT | off",
	"api.token_file":             "one NAME:SCOPE:SHA256 per line (scope: read | write | admin); required for tcp and https",
	"api.tls_cert":               "PEM certificate chain; required for https",
	"api.tls_key":                "PEM private key; required for https",
	"metrics.listen":             "HOST:PORT that serves /metrics, /livez and /readyz without a token; empty: disabled",
	"log.level":                  "debug | info | warn | error",
	"log.format":                 "text | json",
}

// freshConfig is the config.toml that init writes: the profile, and every key with its default, commented out, so that
// later defaults are not frozen.
func freshConfig(profile string) string {
	var b strings.Builder
	b.WriteString("# Every key is shown with its default. A key that is commented out takes its default from the profile.\n")
	values := reflect.ValueOf(node.DefaultConfig(profile))
	section := ""
	for _, s := range settings() {
		in, name, nested := strings.Cut(s.key, ".")
		if !nested {
			in, name = "", s.key
		}
		if in != section {
			section = in
			fmt.Fprintf(&b, "\n[%s]\n", section)
		}
		line := name + " = " + tomlValue(valueOf(values, s.key))
		if nested {
			line = "# " + line
		}
		if note := settingNotes[s.key]; note != "" {
			line = fmt.Sprintf("%-36s # %s", line, note)
		}
		b.WriteString(line + "\n")
	}
	return b.String() + freshPrograms() + freshHandlers()
}

// valueOf finds the field of a configuration by its key.
func valueOf(v reflect.Value, key string) reflect.Value {
	for part := range strings.SplitSeq(key, ".") {
		for i := range v.NumField() {
			if v.Type().Field(i).Tag.Get(tomlTag) == part {
				v = v.Field(i)
				break
			}
		}
	}
	return v
}

// tomlValue writes a setting's value as TOML.
func tomlValue(v reflect.Value) string {
	switch x := v.Interface().(type) {
	case time.Duration:
		return strconv.Quote(shortDuration(x))
	case string:
		return strconv.Quote(x)
	case float64:
		if x != math.Trunc(x) {
			return strconv.FormatFloat(x, 'f', -1, 64)
		}
		return strconv.FormatFloat(x, 'f', 1, 64)
	case []string:
		quoted := make([]string, len(x))
		for i, s := range x {
			quoted[i] = strconv.Quote(s)
		}
		return "[" + strings.Join(quoted, ", ") + "]"
	case map[string]string:
		var pairs []string
		for _, name := range slices.Sorted(maps.Keys(x)) {
			pairs = append(pairs, name+" = "+strconv.Quote(x[name]))
		}
		return "{" + strings.Join(pairs, ", ") + "}"
	default:
		return fmt.Sprint(x)
	}
}

// shortDuration is d without the zero units that time.Duration writes: 168h, not 168h0m0s.
func shortDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}
