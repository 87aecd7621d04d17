// Package client talks to a running p2pnode. Start with [NewClient], which finds the local node as the p2pnode command
// does, and with the example below. The package depends only on the standard library. It covers keys, members, services
// and events; package node/api has a client for the whole HTTP API, but links the whole node.
//
// # Watches
//
// A watch is an iterator. It ends silently when its context ends or the loop stops, and otherwise with one error. While
// the node restarts, it waits, and then yields what has changed. It fails at once if the node is unreachable at the
// start, since that usually means a wrong address. Other calls are not repeated.
//
// # Stale data
//
// A node answers from its own copy, even while it is cut off from the others. [Config.RequireCurrent] makes such reads
// fail, and [Client.WatchContact] tells a program with watches when its view may be out of date.
package client

import (
	"os"
	"strings"
	"sync/atomic"
	"unicode"

	"github.com/p2pnode/p2pnode/node/internal/apiclient"
	"github.com/p2pnode/p2pnode/node/internal/locate"
)

const envTokenFile = "P2PNODE_TOKEN_FILE"

// Config selects a node and a topic. The zero value selects the node that P2PNODE_API or P2PNODE_HOME names, or else
// the one that 'p2pnode run' starts for this user. Of API, Node and Home, the first that is set applies.
type Config struct {
	API  string // as --api: unix:PATH, tcp://HOST:PORT or https://HOST:PORT
	Node string // as --node: a testnet's node, nX or TESTNET/nX
	Home string // as --home: the directory of the node's files

	Token string // "": the token in the file that P2PNODE_TOKEN_FILE names, if any
	Topic string // of keys and events; "": the node's first topic

	// RequireCurrent makes Get and List fail with the code syncing, cut-off or not-admitted unless the node is current.
	// Watch also waits with its first item until the node has been current since it started.
	RequireCurrent bool
	// UserKeys makes List and Watch leave out the keys in which p2pnode keeps its jobs, unless the prefix begins with work/.
	// Those of services and events, under ~/.p2pnode/, are always left out unless the prefix asks for them.
	UserKeys bool
}

// Client is a client of one node. It is safe for concurrent use. Its methods return an [*Error], or the context's error.
type Client struct {
	cfg  Config
	conn atomic.Pointer[apiclient.Conn]
}

// NewClient finds the address and the token of the node that cfg selects. It does not connect. The client looks for
// both again after each failure to reach the node.
func NewClient(cfg Config) (*Client, error) {
	c := &Client{cfg: cfg}
	if _, err := c.locate(); err != nil {
		return nil, publicError(err)
	}
	return c, nil
}

// Close closes idle connections. It does not interrupt calls or watches.
func (c *Client) Close() { c.conn.Load().HTTP.CloseIdleConnections() }

// locate finds the node, and directs later calls to it.
func (c *Client) locate() (*apiclient.Conn, error) {
	addr, err := locate.Addr(c.cfg.API, c.cfg.Node, c.cfg.Home)
	if err != nil {
		return nil, err
	}
	conn, err := apiclient.New(addr)
	if err != nil {
		return nil, err
	}
	if conn.Token, err = c.token(); err != nil {
		return nil, err
	}
	if old := c.conn.Swap(conn); old != nil {
		old.HTTP.CloseIdleConnections()
	}
	return conn, nil
}

func (c *Client) token() (string, error) {
	path := os.Getenv(envTokenFile)
	if c.cfg.Token != "" || path == "" {
		return c.cfg.Token, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return "", newError(apiclient.CodeBadUsage, err, envTokenFile+": "+err.Error(),
			"create the file with 'p2pnode token create NAME >FILE'")
	}
	token := strings.TrimSpace(strings.TrimPrefix(string(text), "\ufeff"))
	if strings.ContainsFunc(token, unicode.IsControl) {
		return "", newError(apiclient.CodeBadUsage, nil, envTokenFile+": "+path+" is not one line of text",
			"the file must hold only the token; the node's api.token_file is a different file")
	}
	return token, nil
}
