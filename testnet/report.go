package testnet

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// Report is the current status of a testnet.
type Report struct {
	Name  string
	Nodes []Node        // n1, n2, ...
	Took  time.Duration // time that Up took until all nodes agreed; otherwise 0

	Resumed bool // Up has started a stopped testnet, with its data
	Faults  Faults

	census map[string]census // by the name of the node that was asked; a node may be missing
}

// WriteJSON writes one line of JSON per node. While faults are active, each line lists them.
func (r Report) WriteJSON(w io.Writer) error {
	enc := json.NewEncoder(w)
	for _, n := range r.Nodes {
		line := struct {
			Node
			Faults Faults `json:"faults,omitzero"`
		}{n, r.Faults}
		if err := enc.Encode(line); err != nil {
			return err
		}
	}
	return nil
}

// WriteText writes the report as text: a summary, one line per node and, after Up, commands to try next.
func (r Report) WriteText(w io.Writer) error {
	if _, err := fmt.Fprintln(w, r.summary()); err != nil {
		return err
	}
	if faults := r.Faults.String(); faults != "" {
		fmt.Fprintln(w, "faults:", faults)
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if r.Took > 0 {
		fmt.Fprintln(t, "NODE\tID\tADDRESS\tAPI\tPID")
	} else {
		fmt.Fprintln(t, "NODE\tID\tSTATE\tPID\tALIVE\tAGREES\tDIGEST")
	}
	for _, n := range r.Nodes {
		if r.Took > 0 {
			fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%d\n", n.Name, shortID(n.ID), n.Address, tilde(n.API), n.PID)
		} else {
			fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", n.Name, shortID(n.ID), n.stateText(),
				unless(n.State == StateKilled, n.PID), r.alive(n), r.agrees(n), shortDigest(n.digest()))
		}
	}
	err := t.Flush()
	switch {
	case err != nil:
	case r.Took > 0:
		_, err = io.WriteString(w, r.next())
	case slices.ContainsFunc(r.Nodes, func(n Node) bool { return r.census[n.Name].others > 0 }):
		_, err = io.WriteString(w, "+N counts live members that have joined from outside the testnet\n")
	}
	return err
}

func (r Report) summary() string {
	up, running, most := 0, 0, Node{} // a node that is paused or silent is running, but is not known to agree
	for _, n := range r.Nodes {
		if n.State == StateUp {
			up++
		}
		if n.State != StateKilled {
			running++
		}
		if n.Agrees > most.Agrees {
			most = n
		}
	}
	digest := shortDigest(most.digest())
	switch {
	case r.Resumed:
		return fmt.Sprintf("testnet %q: resumed %d nodes with their data in %.1f s, all converged (digest %s)",
			r.Name, len(r.Nodes), r.Took.Seconds(), digest)
	case r.Took > 0:
		return fmt.Sprintf("testnet %q: %d nodes in %.1f s, all converged (digest %s)", r.Name, len(r.Nodes), r.Took.Seconds(), digest)
	case up == 0:
		return fmt.Sprintf("testnet %q: none of %d nodes up", r.Name, len(r.Nodes))
	default:
		return fmt.Sprintf("testnet %q: %d of %d nodes up, %d of %d agree on all topics and on the members (digest %s)",
			r.Name, up, len(r.Nodes), most.Agrees, running, digest)
	}
}

// next returns suggested commands to try, and the command that stops the testnet.
func (r Report) next() string {
	prefix, flag := "", ""
	if r.Name != DefaultName {
		prefix, flag = r.Name+"/", " --name "+r.Name
	}
	first, last := prefix+r.Nodes[0].Name, prefix+r.Nodes[len(r.Nodes)-1].Name
	lines := []string{
		"try   p2pnode --node " + first + " state set hello world",
		"      p2pnode --node " + last + " state get hello",
	}
	if len(r.Nodes) > 2 {
		lines = append(lines, fmt.Sprintf("      p2pnode testnet kill%s n3 && p2pnode --node %s members --watch", flag, first))
	}
	lines = append(lines, "ui    p2pnode ui --node "+first+" (opens a live dashboard of all nodes)")
	return strings.Join(append(append(r.Nodes[0].contact(), lines...), "stop  p2pnode testnet down"+flag), "\n") + "\n"
}

// contact returns the lines that tell other programs how to reach the testnet through n.
func (n Node) contact() []string {
	lines := []string{
		"net   " + n.Network + " (other nodes and subscribers must use this network name, not the default)",
		"topic " + replica.GossipTopic(n.Network, "main"),
		"addr  " + n.TCP,
	}
	if n.WebSocket != "" {
		lines = append(lines, "web   "+n.WebSocket)
	}
	return lines
}

func (n Node) stateText() string {
	switch {
	case n.Paused:
		return "paused"
	case n.Left:
		return "left"
	}
	return string(n.State)
}

func (r Report) alive(n Node) string {
	if c := r.census[n.Name]; c.others > 0 {
		return fmt.Sprintf("%d/%d +%d", c.own, len(r.Nodes), c.others)
	}
	return unless(n.State != StateUp, fmt.Sprintf("%d/%d", n.MembersAlive, len(r.Nodes)))
}

func (r Report) agrees(n Node) string { return unless(n.State != StateUp, n.Agrees) }

// digest combines the fingerprints of all topics into one, which is equal on nodes that agree. It returns "" unless the
// node is up.
func (n Node) digest() string {
	if len(n.Fingerprints) == 0 {
		return ""
	}
	h := sha256.New()
	for _, topic := range slices.Sorted(maps.Keys(n.Fingerprints)) {
		fmt.Fprintf(h, "%s %s\n", topic, n.Fingerprints[topic])
	}
	return hex.EncodeToString(h.Sum(nil))
}

func unless(absent bool, v any) string {
	if absent {
		return "-"
	}
	return fmt.Sprint(v)
}

func shortID(id string) string {
	if len(id) < 12 {
		return unless(id == "", id)
	}
	return id[:4] + "…" + id[len(id)-4:]
}

func shortDigest(d string) string {
	if len(d) < 12 {
		return unless(d == "", d)
	}
	return d[:4] + "…" + d[len(d)-4:]
}

// tilde abbreviates the user's home directory in path as ~.
func tilde(path string) string {
	home, err := os.UserHomeDir()
	if rest, ok := strings.CutPrefix(path, home+"/"); err == nil && ok {
		return "~/" + rest
	}
	return path
}
