package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) idCommand() *cobra.Command {
	var addrs, withoutSecret bool
	var given []string
	c := &cobra.Command{
		Use:   "id",
		Short: "Show the node's peer ID",
		Long: `Show the node's peer ID. The node does not need to be running, unless it is selected with --api or P2PNODE_API.

With --addrs, show the addresses of a running node that other nodes can pass to --bootstrap. Unless the network is
private, or the node is open or listens only on loopback, each ends with the network's secret. Anyone who has that can join, read
and write, so pass it on as you would a password. To let a peer only read, give it a link from 'p2pnode link'.

An address with a secret is no multiaddr, and other programs refuse it. With --plain, show multiaddrs without the secret, for DNS
records, monitoring and libp2p tools.

A cloud machine often knows only its private address. Give the public one with --addr.`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			addrs = addrs || withoutSecret || len(given) > 0
			// If the user named an API, query it: that node's files may not be on this machine.
			if addrs || a.namedAPI() != "" {
				return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
					get := node.Node
					if addrs && !withoutSecret {
						get = node.NodeWithSecret
					}
					info, err := get(ctx)
					if err != nil {
						return err
					}
					if len(given) > 0 {
						if info.Addrs, err = replaceAddrs(info, given); err != nil {
							return err
						}
					} else if seeds, _ := bootstrap.ParseSeeds(info.Addrs); addrs {
						a.noteIfPrivate(seeds)
					}
					return a.showID(info, addrs)
				})
			}
			a.warnIfNotService()
			cfg, err := a.loadConfig("", nil)
			if err != nil {
				return err
			}
			key, err := node.LoadIdentity(cfg.IdentityPath())
			if errors.Is(err, fs.ErrNotExist) {
				return node.NewError(node.CodeNotFound, err, "no identity yet: "+cfg.IdentityPath()+" does not exist", "create one with 'p2pnode init' or 'p2pnode run'")
			}
			if err != nil {
				return err
			}
			id, err := peer.IDFromPrivateKey(key)
			if err != nil {
				return fmt.Errorf("peer id: %w", err)
			}
			return a.showID(api.NodeInfo{ID: id.String()}, false)
		},
	}
	c.Flags().BoolVar(&addrs, "addrs", false, "show the addresses that other nodes can bootstrap from")
	c.Flags().BoolVar(&withoutSecret, "plain", false, "show the addresses as multiaddrs, without the network's secret")
	c.Flags().StringArrayVar(&given, "addr", nil, "HOST:PORT of this node to show instead of the detected addresses (repeatable)")
	return c
}

func (a *app) showID(info api.NodeInfo, addrs bool) error {
	switch {
	case a.json && addrs:
		return a.writeJSON(map[string]any{"id": info.ID, "addrs": orEmpty(info.Addrs)})
	case a.json:
		return a.writeJSON(map[string]any{"id": info.ID})
	case addrs:
		if seeds, _ := bootstrap.ParseSeeds(info.Addrs); len(seeds) == 0 {
			a.warn("this node advertises no address that another node can dial", "give it one with --announce-add or --static-relay")
		}
		for _, addr := range info.Addrs {
			a.printf("%s\n", addr)
		}
	default:
		a.printf("%s\n", info.ID)
	}
	return nil
}
