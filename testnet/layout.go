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

// layout holds the paths of a testnet. All of them are absolute.
type layout struct {
	name   string
	root   string // directory of all testnets
	dir    string // directory of this testnet
	binary string

	defaultRoot bool // the user has not chosen root
	browsers    bool // nodes get a WebSocket port
}

var (
	validName = regexp.MustCompile(`^[a-z0-9-]{1,24}$`)
	nodeName  = regexp.MustCompile(`^n[0-9]+$`)
)

// layout resolves o's defaults.
func (o Options) layout() (layout, error) {
	l := layout{name: o.Name, root: o.Dir, binary: o.Binary, browsers: o.Browsers}
	if l.name == "" {
		l.name = DefaultName
	}
	if !validName.MatchString(l.name) {
		return layout{}, node.NewError(node.CodeBadUsage, nil, fmt.Sprintf("%q is not a valid testnet name", l.name),
			"use 1 to 24 characters of a-z, 0-9 and -")
	}
	var err error
	if l.root == "" {
		l.root = os.Getenv("P2PNODE_TESTNET_DIR")
	}
	if l.root == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return layout{}, node.NewError(node.CodeBadUsage, err, "no home directory to keep a testnet in",
				"set P2PNODE_TESTNET_DIR")
		}
		l.root, l.defaultRoot = filepath.Join(home, ".p2pnode-testnet"), true
	}
	if l.root, err = filepath.Abs(l.root); err != nil {
		return layout{}, err
	}
	l.dir = filepath.Join(l.root, l.name)
	if l.binary == "" {
		if l.binary, err = os.Executable(); err != nil {
			return layout{}, err
		}
	}
	l.binary, err = filepath.Abs(l.binary)
	return l, err
}

func (l layout) network() string      { return "testnet-" + l.name }
func (l layout) lockFile() string     { return l.dir + ".lock" }
func (l layout) portsLock() string    { return filepath.Join(l.root, "free_ports.lock") }
func (l layout) file() string         { return filepath.Join(l.dir, "testnet.json") }
func (l layout) home(n string) string { return filepath.Join(l.dir, n) }
func (l layout) log(n string) string  { return filepath.Join(l.dir, n, "log") }
func (l layout) exists() bool         { _, err := os.Stat(l.dir); return err == nil }

// checkOwn returns an error if the testnet's directory contains anything that does not belong to a testnet. Down removes the whole
// directory, and P2PNODE_TESTNET_DIR may point anywhere. Node homes count as the testnet's only if its plan exists, which is written
// before they are created.
func (l layout) checkOwn() error {
	files, err := os.ReadDir(l.dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return placeError(err)
	}
	_, noPlan := os.Stat(l.file())
	for _, f := range files {
		isPlan := strings.TrimSuffix(f.Name(), ".tmp") == filepath.Base(l.file())
		isHome := noPlan == nil && nodeName.MatchString(f.Name())
		if !isPlan && !isHome {
			return node.NewError(node.CodeBadUsage, nil, fmt.Sprintf("%s contains %q, which does not belong to a testnet", l.dir, f.Name()),
				"choose another --name or P2PNODE_TESTNET_DIR, or move it away")
		}
	}
	return nil
}

// remove deletes the testnet's directory, which must have passed checkOwn. It deletes nothing while a process uses a home. It deletes
// the plan last, so that the directory is still recognized as a testnet if it is interrupted.
func (l layout) remove() error {
	files, err := os.ReadDir(l.dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	homes := slices.DeleteFunc(files, func(f os.DirEntry) bool { return !f.IsDir() })
	for _, f := range homes {
		if err := awaitUnused(l.home(f.Name())); err != nil {
			return err
		}
	}
	for _, f := range homes {
		if err := robustio.RemoveAll(l.home(f.Name())); err != nil {
			return err
		}
	}
	return robustio.RemoveAll(l.dir)
}

// socket is the path of the node's API.
func (l layout) socket(n string) string {
	paths, err := node.HomePaths(l.home(n))
	if err != nil {
		panic(fmt.Sprintf("testnet: %s: %v", l.home(n), err)) // unreachable: the path is absolute
	}
	return paths.Socket
}

// plan is the content of testnet.json: the facts that persist while nodes stop and restart.
type plan struct {
	Nodes  []planned `json:"nodes"`
	Faults Faults    `json:"faults,omitzero"` // without Paused, which each node's home records
	Voters int       `json:"-"`               // during Up, this many of the first nodes found a consensus group

	resumed bool // during Up, the nodes have run before
}

type planned struct {
	Name string `json:"name"` // n1, n2, ...
	Port int    `json:"port"` // TCP and UDP
	ID   string `json:"id"`   // peer id; "" before the first start

	Coordinates   bool `json:"coordinates,omitempty"`    // run with --coordinates
	WebSocketPort int  `json:"websocket_port,omitempty"` // if not 0, the node listens for browsers too
}

// address returns the node's QUIC listen address, without its ID.
func (n planned) address() string { return fmt.Sprintf("/ip4/127.0.0.1/udp/%d/quic-v1", n.Port) }

func (n planned) tcpAddress() string { return fmt.Sprintf("/ip4/127.0.0.1/tcp/%d", n.Port) }

func (n planned) webSocketAddress() string {
	return fmt.Sprintf("/ip4/127.0.0.1/tcp/%d/ws", n.WebSocketPort)
}

// browserFlags returns the flags that make the node listen for browsers, if it is to do so.
func (n planned) browserFlags() []string {
	if n.WebSocketPort == 0 {
		return nil
	}
	return []string{
		"--listen", n.webSocketAddress(), "--listen", n.address() + "/webtransport",
		"--listen", fmt.Sprintf("/ip4/127.0.0.1/udp/%d/webrtc-direct", n.Port),
	}
}

// dialAddress returns the address that other nodes bootstrap from.
func (n planned) dialAddress() string { return n.address() + "/p2p/" + n.ID }

func (l layout) load() (plan, error) {
	b, err := os.ReadFile(l.file())
	if errors.Is(err, os.ErrNotExist) {
		return plan{}, node.NewError(node.CodeUnknownTestnet, err, fmt.Sprintf("there is no testnet %q", l.name),
			"start it with 'p2pnode testnet up -n 5"+l.nameFlag()+"'")
	}
	if err != nil {
		return plan{}, placeError(err)
	}
	var p plan
	if err := json.Unmarshal(b, &p); err != nil {
		return plan{}, node.NewError(node.CodeStoreUnreadable, err, fmt.Sprintf("%s is damaged: %v", l.file(), err), l.downHint())
	}
	return p, nil
}

func (l layout) save(p plan) error {
	b, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return err
	}
	return writeFile(l.file(), append(b, '\n'))
}

// find returns the testnet's plan and the index of the node in it.
func (l layout) find(name string) (plan, int, error) {
	p, err := l.load()
	if err != nil {
		return plan{}, 0, err
	}
	for i, n := range p.Nodes {
		if n.Name == name {
			return p, i, nil
		}
	}
	return plan{}, 0, node.NewError(node.CodeUnknownTestnet, nil,
		fmt.Sprintf("testnet %q has no node %q: it has n1 to n%d", l.name, name, len(p.Nodes)), "")
}

// placeError returns the error for a testnet directory that this user cannot access.
func placeError(err error) error {
	return node.NewError(node.CodeStoreUnreadable, err, fmt.Sprintf("the directory of testnets can't be used: %v", err),
		"set P2PNODE_TESTNET_DIR to another directory")
}

// takenPorts returns the ports of all other testnets in the same root, whether or not their nodes are running.
func (l layout) takenPorts() (map[int]bool, error) {
	files, err := filepath.Glob(filepath.Join(l.root, "*", "testnet.json"))
	if err != nil {
		return nil, err
	}
	taken := map[int]bool{}
	for _, file := range files {
		other := layout{dir: filepath.Dir(file)}
		if other.dir == l.dir {
			continue
		}
		p, err := other.load()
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

// process returns the process of a node, or os.ErrProcessDone if it has none.
func (l layout) process(name string) (process, error) { return findProcess(l.home(name)) }

// processes returns the running processes of the testnet. It does not need the plan.
func (l layout) processes() ([]process, error) {
	files, err := os.ReadDir(l.dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, placeError(err)
	}
	var running []process
	for _, f := range files {
		if !nodeName.MatchString(f.Name()) {
			continue
		}
		p, err := l.process(f.Name())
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

func (l layout) downHint() string {
	return "to erase it and start afresh, run 'p2pnode testnet down" + l.nameFlag() + "'"
}

// nameFlag returns " --name NAME", or "" for the default name.
func (l layout) nameFlag() string {
	if l.name == DefaultName {
		return ""
	}
	return " --name " + l.name
}

// environment returns this process's environment without P2PNODE_ variables, followed by add.
func environment(add ...string) []string {
	var env []string
	for _, e := range os.Environ() {
		if !strings.HasPrefix(e, "P2PNODE_") {
			env = append(env, e)
		}
	}
	return append(env, add...)
}
