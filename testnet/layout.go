package testnet

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/rogpeppe/go-internal/robustio"

	"github.com/p2pnode/p2pnode/node"
)

// Layout holds the paths of a testnet. All of them are absolute.
type Layout struct {
	Name   string
	Root   string // directory of all testnets
	Dir    string // directory of this testnet
	Binary string

	defaultRoot bool // the user has not chosen root
	browsers    bool // nodes get a WebSocket port
}

var (
	validName = regexp.MustCompile(`^[a-z0-9-]{1,24}$`)
	nodeName  = regexp.MustCompile(`^n[0-9]+$`)
)

// Layout resolves o's defaults.
func (o Options) Layout() (Layout, error) {
	l := Layout{Name: o.Name, Root: o.Dir, Binary: o.Binary, browsers: o.Browsers}
	if l.Name == "" {
		l.Name = DefaultName
	}
	if !validName.MatchString(l.Name) {
		return Layout{}, node.NewError(node.CodeBadUsage, nil, fmt.Sprintf("%q is not a valid testnet name", l.Name),
			"use 1 to 24 characters of a-z, 0-9 and -")
	}
	var err error
	if l.Root == "" {
		l.Root = os.Getenv("P2PNODE_TESTNET_DIR")
	}
	if l.Root == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return Layout{}, node.NewError(node.CodeBadUsage, err, "no home directory to keep a testnet in",
				"set P2PNODE_TESTNET_DIR")
		}
		l.Root, l.defaultRoot = filepath.Join(home, ".p2pnode-testnet"), true
	}
	if l.Root, err = filepath.Abs(l.Root); err != nil {
		return Layout{}, err
	}
	l.Dir = filepath.Join(l.Root, l.Name)
	if l.Binary == "" {
		if l.Binary, err = os.Executable(); err != nil {
			return Layout{}, err
		}
	}
	l.Binary, err = filepath.Abs(l.Binary)
	return l, err
}

func (l Layout) Network() string      { return "testnet-" + l.Name }
func (l Layout) lockFile() string     { return l.Dir + ".lock" }
func (l Layout) portsLock() string    { return filepath.Join(l.Root, "free_ports.lock") }
func (l Layout) file() string         { return filepath.Join(l.Dir, "testnet.json") }
func (l Layout) Home(n string) string { return filepath.Join(l.Dir, n) }
func (l Layout) Log(n string) string  { return filepath.Join(l.Dir, n, "log") }
func (l Layout) exists() bool         { _, err := os.Stat(l.Dir); return err == nil }

// checkOwn returns an error if the testnet's directory contains anything that does not belong to a testnet. Down removes the whole
// directory, and P2PNODE_TESTNET_DIR may point anywhere. Node homes count as the testnet's only if its plan exists, which is written
// before they are created.
func (l Layout) checkOwn() error {
	files, err := os.ReadDir(l.Dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return placeError(err)
	}
	_, noPlan := os.Stat(l.file())
	for _, f := range files {
		isPlan := strings.TrimSuffix(f.Name(), ".tmp") == filepath.Base(l.file())
		isHome := noPlan == nil && nodeName.MatchString(f.Name())
		if !isPlan && !isHome {
			return node.NewError(node.CodeBadUsage, nil, fmt.Sprintf("%s contains %q, which does not belong to a testnet", l.Dir, f.Name()),
				"choose another --name or P2PNODE_TESTNET_DIR, or move it away")
		}
	}
	return nil
}

// remove deletes the testnet's directory, which must have passed checkOwn. It deletes nothing while a process uses a home. It deletes
// the plan last, so that the directory is still recognized as a testnet if it is interrupted.
func (l Layout) remove() error {
	files, err := os.ReadDir(l.Dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	homes := slices.DeleteFunc(files, func(f os.DirEntry) bool { return !f.IsDir() })
	for _, f := range homes {
		if err := awaitUnused(l.Home(f.Name())); err != nil {
			return err
		}
	}
	for _, f := range homes {
		if err := robustio.RemoveAll(l.Home(f.Name())); err != nil {
			return err
		}
	}
	return robustio.RemoveAll(l.Dir)
}

// Socket is the path of the node's API.
func (l Layout) Socket(n string) string {
	paths, err := node.HomePaths(l.Home(n))
	if err != nil {
		panic(fmt.Sprintf("testnet: %s: %v", l.Home(n), err)) // unreachable: the path is absolute
	}
	return paths.Socket
}

// Plan is the content of testnet.json: the facts that persist while nodes stop and restart.
type Plan struct {
	Nodes  []PlannedNode `json:"nodes"`
	Faults Faults        `json:"faults,omitzero"` // without Paused, which each node's home records
	Voters int           `json:"-"`               // during Up, this many of the first nodes found a consensus group

	resumed  bool     // during Up, the nodes have run before
	progress *tracker // of Up; may be nil
}

type PlannedNode struct {
	Name string `json:"name"` // n1, n2, ...
	Port int    `json:"port"` // TCP and UDP
	ID   string `json:"id"`   // peer id; "" before the first start

	Coordinates   bool `json:"coordinates,omitempty"`    // run with --coordinates
	WebSocketPort int  `json:"websocket_port,omitempty"` // if not 0, the node listens for browsers too
}

// Address returns the node's QUIC listen address, without its ID.
func (n PlannedNode) Address() string { return fmt.Sprintf("/ip4/127.0.0.1/udp/%d/quic-v1", n.Port) }

func (n PlannedNode) TCPAddress() string { return fmt.Sprintf("/ip4/127.0.0.1/tcp/%d", n.Port) }

func (n PlannedNode) webSocketAddress() string {
	return fmt.Sprintf("/ip4/127.0.0.1/tcp/%d/ws", n.WebSocketPort)
}

// browserFlags returns the flags that make the node listen for browsers, if it is to do so.
func (n PlannedNode) browserFlags() []string {
	if n.WebSocketPort == 0 {
		return nil
	}
	return []string{
		"--listen", n.webSocketAddress(), "--listen", n.Address() + "/webtransport",
		"--listen", fmt.Sprintf("/ip4/127.0.0.1/udp/%d/webrtc-direct", n.Port),
	}
}

// DialAddress returns the address that other nodes bootstrap from.
func (n PlannedNode) DialAddress() string { return n.Address() + "/p2p/" + n.ID }

func (l Layout) Load() (Plan, error) {
	b, err := os.ReadFile(l.file())
	if errors.Is(err, os.ErrNotExist) {
		return Plan{}, node.NewError(node.CodeUnknownTestnet, err, fmt.Sprintf("there is no testnet %q", l.Name),
			"start it with 'p2pnode testnet up -n 5"+l.nameFlag()+"'")
	}
	if err != nil {
		return Plan{}, placeError(err)
	}
	var p Plan
	if err := json.Unmarshal(b, &p); err != nil {
		return Plan{}, node.NewError(node.CodeStoreUnreadable, err, fmt.Sprintf("%s is damaged: %v", l.file(), err), l.downHint())
	}
	return p, nil
}

func (l Layout) Save(p Plan) error {
	b, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return err
	}
	return writeFile(l.file(), append(b, '\n'))
}

// Find returns the testnet's plan and the index of the node in it.
func (l Layout) Find(name string) (Plan, int, error) {
	p, err := l.Load()
	if err != nil {
		return Plan{}, 0, err
	}
	for i, n := range p.Nodes {
		if n.Name == name {
			return p, i, nil
		}
	}
	return Plan{}, 0, node.NewError(node.CodeUnknownTestnet, nil,
		fmt.Sprintf("testnet %q has no node %q: it has n1 to n%d", l.Name, name, len(p.Nodes)), "")
}

// placeError returns the error for a testnet directory that this user cannot access.
func placeError(err error) error {
	return node.NewError(node.CodeStoreUnreadable, err, fmt.Sprintf("the directory of testnets can't be used: %v", err),
		"set P2PNODE_TESTNET_DIR to another directory")
}

// takenPorts returns the ports of all other testnets in the same root, whether or not their nodes are running.
func (l Layout) takenPorts() (map[int]bool, error) {
	files, err := filepath.Glob(filepath.Join(l.Root, "*", "testnet.json"))
	if err != nil {
		return nil, err
	}
	taken := map[int]bool{}
	for _, file := range files {
		other := Layout{Dir: filepath.Dir(file)}
		if other.Dir == l.Dir {
			continue
		}
		p, err := other.Load()
		if err != nil {
			continue // being removed, or damaged; its ports are still avoided while they are in use
		}
		for _, n := range p.Nodes {
			taken[n.Port] = true
			if n.WebSocketPort != 0 {
				taken[n.WebSocketPort] = true
			}
		}
	}
	return taken, nil
}

// Process returns the process of a node, or os.ErrProcessDone if it has none.
func (l Layout) Process(name string) (Process, error) { return findProcess(l.Home(name)) }

// processes returns the running processes of the testnet. It does not need the plan.
func (l Layout) processes() ([]Process, error) {
	files, err := os.ReadDir(l.Dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, placeError(err)
	}
	var running []Process
	for _, f := range files {
		if !nodeName.MatchString(f.Name()) {
			continue
		}
		p, err := l.Process(f.Name())
		if errors.Is(err, os.ErrProcessDone) {
			continue
		}
		if err != nil {
			return nil, err
		}
		running = append(running, p)
	}
	return running, nil
}

func (l Layout) downHint() string {
	return "to erase it and start afresh, run 'p2pnode testnet down" + l.nameFlag() + "'"
}

// nameFlag returns " --name NAME", or "" for the default name.
func (l Layout) nameFlag() string {
	if l.Name == DefaultName {
		return ""
	}
	return " --name " + l.Name
}

// Environment returns this process's environment without P2PNODE_ variables, followed by add.
func Environment(add ...string) []string {
	var env []string
	for _, e := range os.Environ() {
		if !strings.HasPrefix(e, "P2PNODE_") {
			env = append(env, e)
		}
	}
	return append(env, add...)
}
