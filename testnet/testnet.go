// Package testnet runs networks of real p2pnode processes on one machine's loopback interface, without Docker or root. It implements
// `p2pnode testnet` and testnet.sh.
//
// A testnet is a directory. It outlives the command that created it, and all other commands read their information from it:
//
//	DIR/NAME.lock            held by the command that changes the testnet; removed afterwards
//	DIR/free_ports.lock      held while free ports are picked
//	DIR/NAME/testnet.json    nodes, their ports and peer ids, and the faults
//	DIR/NAME/n1/             home directory of node n1, with p2pnode's files and:
//	DIR/NAME/n1/pid          pid of its process, which keeps the file locked, and where that pid is valid
//	DIR/NAME/n1/paused       exists while the node is paused
//	DIR/NAME/n1/testnet-faults.json   the faults that it applies; see package faultnet
//	DIR/NAME/n1/log          its output, over all restarts
//
// Each node runs in its own process session, so it keeps running when the command exits and does not receive Ctrl-C. The network is
// named testnet-NAME, so two testnets never mix.
//
// Not a supported API: it may change in any release.
package testnet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/node"
)

// Defaults and limits.
const (
	DefaultName     = "default"
	defaultDeadline = 30 * time.Second
	maxNodes        = 200 // guess: 100 processes take about 4 GB
)

// Options select a testnet and configure how it runs. The zero value selects the testnet "default" and runs the calling program.
type Options struct {
	Name   string // 1 to 24 characters of [a-z0-9-]; "" means DefaultName
	Dir    string // parent directory of all testnets; "" means $P2PNODE_TESTNET_DIR, or else ~/.p2pnode-testnet
	Binary string // the p2pnode binary to run; "" means the calling program

	// Deadline is how long Up and Restart wait for the nodes to be ready and agree. With 0, they give up after at least 30 s
	// without progress.
	Deadline time.Duration
	// Progress is called whenever Up has made progress, by one goroutine at a time. It may be nil.
	Progress func(Progress)

	Coordinates bool // Up enables network.coordinates on all nodes; a restarted node keeps it
	Voters      int  // Up makes this many of the first nodes the voters of a consensus group, and waits for its leader; 0 means no group
	Browsers    bool // Up makes all nodes listen on WebSocket, WebTransport and WebRTC too; a restarted node keeps it

	Config string // TOML text that Up writes to the config.toml of every node; with Voters, it must have no table [consensus]
}

// NodeState is the state of a node's process.
type NodeState string

// The states of a node.
const (
	StateUp     NodeState = "up"     // the process is running and its API responds
	StateSilent NodeState = "silent" // the process is running, but its API does not respond
	StateKilled NodeState = "killed" // there is no process; see Node.Left
)

// Node is the current status of one node of a testnet.
type Node struct {
	Name         string            `json:"name"`
	ID           string            `json:"id"` // full peer ID; "" before the first start
	State        NodeState         `json:"state"`
	PID          int               `json:"pid"`           // 0 if there is no process
	Address      string            `json:"address"`       // multiaddr, without /p2p/
	Network      string            `json:"network"`       // name of the testnet's network
	TCP          string            `json:"tcp"`           // multiaddr with /p2p/; "" before the first start
	API          string            `json:"api"`           // path of the API socket; "" if there is no process
	Home         string            `json:"home"`          // data directory
	MembersAlive int               `json:"members_alive"` // live members as seen by this node, including itself; 0 unless up
	Fingerprints map[string]string `json:"fingerprints"`  // state fingerprint of each topic, 64 hex digits; empty unless up
	Agrees       int               `json:"agrees"`        // nodes that are up and have the same state on every topic, including itself

	WebSocket string `json:"websocket,omitempty"` // multiaddr for browsers, with /p2p/; "" without Options.Browsers

	Paused bool `json:"paused,omitempty"` // Pause has stopped the process; State is then StateSilent
	Left   bool `json:"left,omitempty"`   // the node has stopped cleanly; State is then StateKilled
}

// Status queries every node. If the testnet does not exist, it returns a *node.Error with the code unknown-testnet.
func Status(ctx context.Context, o Options) (Report, error) {
	l, err := o.Layout()
	if err != nil {
		return Report{}, err
	}
	p, err := l.Load()
	if err != nil {
		return Report{}, err
	}
	nodes, err := l.survey(ctx, p)
	return Report{Name: l.Name, Nodes: nodes, Faults: l.faults(p), census: takeCensus(ctx, nodes)}, err
}

// List is Status without the queries, so it does not wait for any node. Every node that has a process is in StateSilent.
func List(o Options) ([]Node, error) {
	l, err := o.Layout()
	if err != nil {
		return nil, err
	}
	p, err := l.Load()
	nodes := make([]Node, len(p.Nodes))
	for i, pn := range p.Nodes {
		nodes[i] = l.node(pn)
	}
	return nodes, err
}

// Down stops every process of the testnet and removes its directory. It sends SIGTERM, and then SIGKILL after a few seconds or when ctx
// ends. It returns the number of processes stopped. If the testnet does not exist, existed is false and there is no error. If the
// directory contains unrelated files, Down leaves it in place and returns a *node.Error with the code bad-usage.
func Down(ctx context.Context, o Options) (stopped int, existed bool, err error) {
	l, err := o.Layout()
	if err != nil {
		return 0, false, err
	}
	release, err := l.change(ctx)
	if err != nil {
		return 0, false, err
	}
	defer release()
	existed = l.exists()
	if err := l.checkOwn(); err != nil {
		return 0, existed, err
	}
	ps, err := l.processes()
	if err != nil {
		return 0, existed, err
	}
	if stopped, err = stop(ctx, downGrace, ps); err != nil {
		return stopped, existed, err
	}
	return stopped, existed, l.remove()
}

// Kill sends SIGKILL to a node's process and waits for it to exit. It is not an error if the node has no process.
func Kill(ctx context.Context, o Options, name string) (Node, error) {
	l, err := o.Layout()
	if err != nil {
		return Node{}, err
	}
	release, err := l.change(ctx)
	if err != nil {
		return Node{}, err
	}
	defer release()
	p, i, err := l.Find(name)
	if err != nil {
		return Node{}, err
	}
	proc, err := l.Process(name)
	if err == nil {
		err = kill(proc)
	}
	if err != nil && !errors.Is(err, os.ErrProcessDone) {
		return Node{}, err
	}
	return l.node(p.Nodes[i]), nil
}

// Restart starts a node again with the same home and ports, and waits until it is ready. If the node is still running, Restart first
// stops it with SIGTERM.
func Restart(ctx context.Context, o Options, name string) (Node, error) {
	l, err := o.Layout()
	if err != nil {
		return Node{}, err
	}
	release, err := l.change(ctx)
	if err != nil {
		return Node{}, err
	}
	defer release()
	p, i, err := l.Find(name)
	if err != nil {
		return Node{}, err
	}
	proc, err := l.Process(name)
	if err == nil {
		_, err = stop(ctx, leaveGrace, []Process{proc})
	}
	if err != nil && !errors.Is(err, os.ErrProcessDone) {
		return Node{}, err
	}
	if err := awaitUnused(l.Home(name)); err != nil {
		return Node{}, err
	}
	if err := l.writeRules(p); err != nil {
		return Node{}, err
	}
	return l.startAgain(ctx, o, p, i)
}

// startAgain starts node i of a testnet that is already up, and waits until it is ready.
func (l Layout) startAgain(ctx context.Context, o Options, p Plan, i int) (Node, error) {
	ctx, _, cancel := o.withDeadline(ctx, 1)
	defer cancel()
	c, err := l.spawnNode(p, i, l.Bootstraps(p, i))
	if err != nil {
		return Node{}, err
	}
	if p.Nodes[i].ID, err = c.Ready(ctx); err != nil {
		return Node{}, err
	}
	if err := l.Save(p); err != nil {
		return Node{}, err
	}
	n := l.node(p.Nodes[i])
	n.State = StateUp
	return n, l.look(ctx, &n)
}

// Bootstraps are the addresses that a restarted node joins through: of the first two others that run on its side of any partition.
func (l Layout) Bootstraps(p Plan, self int) []string {
	var addrs []string
	for i, pn := range p.Nodes {
		reachable := p.Faults.groupOf(pn.Name) == p.Faults.groupOf(p.Nodes[self].Name)
		if i != self && len(addrs) < 2 && pn.ID != "" && reachable && l.node(pn).State != StateKilled {
			addrs = append(addrs, pn.DialAddress())
		}
	}
	return addrs
}

// change acquires the testnet's lock, which commands hold while they change it. release removes the default directory of
// testnets if it is then empty, and is not a link that the user has made.
func (l Layout) change(ctx context.Context) (release func(), err error) {
	unlock, err := lock(ctx, l.lockFile(), fmt.Sprintf("is changing testnet %q", l.Name))
	if err != nil {
		return nil, err
	}
	return func() {
		unlock()
		if info, err := os.Lstat(l.Root); l.defaultRoot && err == nil && info.IsDir() {
			_ = os.Remove(l.Root) // fails unless it is empty
		}
	}, nil
}

// Logs copies a node's log to w.
func Logs(_ context.Context, o Options, name string, w io.Writer) error {
	l, err := o.Layout()
	if err != nil {
		return err
	}
	if _, _, err := l.Find(name); err != nil {
		return err
	}
	f, err := os.Open(l.Log(name))
	if errors.Is(err, os.ErrNotExist) {
		return nil // the node was never started, so it has no log
	}
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(w, f)
	return err
}

// Exec replaces the calling process with argv, in an environment in which `p2pnode` is this testnet's binary and connects to the named
// node. The command takes over standard input, signals and the exit code. Exec returns only if argv cannot be started. On Windows the
// command is a child process, and the calling process exits when it ends.
func Exec(o Options, name string, argv []string) error {
	l, err := o.Layout()
	if err != nil {
		return err
	}
	if _, _, err := l.Find(name); err != nil {
		return err
	}
	if len(argv) == 0 {
		return node.NewError(node.CodeBadUsage, nil, "no command to run", "put the command after --")
	}
	bin := filepath.Dir(l.Binary)
	path, err := exec.LookPath(argv[0])
	if own, ownErr := exec.LookPath(filepath.Join(bin, argv[0])); ownErr == nil && !strings.Contains(argv[0], "/") {
		path, err = own, nil
	}
	if err != nil {
		return node.NewError(node.CodeNotFound, err, fmt.Sprintf("no program %q", argv[0]), "")
	}
	return become(path, argv, Environment("P2PNODE_HOME="+l.Home(name), "P2PNODE_TESTNET_DIR="+l.Root,
		"PATH="+bin+string(filepath.ListSeparator)+os.Getenv("PATH")))
}

// Locate returns the home directory and API address of the node that ref names, as for `p2pnode --node`. ref is either nX, in the
// testnet that o selects, or NAME/nX.
func Locate(o Options, ref string) (home, api string, err error) {
	l, p, i, err := o.resolve(ref)
	if err != nil {
		return "", "", err
	}
	return l.Home(p.Nodes[i].Name), "unix:" + l.Socket(p.Nodes[i].Name), nil
}

// RunFlags returns the flags of `p2pnode run`, except --home, with which Restart would start the node that ref names. ref is as for Locate.
func RunFlags(o Options, ref string) ([]string, error) {
	l, p, i, err := o.resolve(ref)
	if err != nil {
		return nil, err
	}
	return l.settingFlags(p.Nodes[i], l.Bootstraps(p, i), p.Nodes[i].LoopbackFlags()), nil
}

// resolve returns the testnet of the node that ref names, and the node's index in its plan.
func (o Options) resolve(ref string) (Layout, Plan, int, error) {
	if name, n, ok := strings.Cut(ref, "/"); ok {
		if name == "" {
			return Layout{}, Plan{}, 0, node.NewError(node.CodeBadUsage, nil, fmt.Sprintf("%q is not the name of a testnet node", ref), "write nX or NAME/nX")
		}
		o.Name, ref = name, n
	}
	l, err := o.Layout()
	if err != nil {
		return Layout{}, Plan{}, 0, err
	}
	p, i, err := l.Find(ref)
	return l, p, i, err
}
