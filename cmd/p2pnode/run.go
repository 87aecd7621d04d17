package main

import (
	"context"
	"errors"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) runCommand() *cobra.Command {
	var file string
	var newList bool
	c := &cobra.Command{
		Use:   "run",
		Short: "Run a node in the foreground",
		Long: `Run a node until it receives SIGINT (Ctrl-C), SIGTERM or SIGHUP, or until 'p2pnode stop'. The node then announces that it is
leaving and exits. A second SIGINT or SIGTERM stops it immediately. For a node without a terminal, SIGHUP acts as
'p2pnode stop --restarting'.

Flags override environment variables (P2PNODE_SECTION_KEY), which override config.toml, which overrides the profile's defaults.
A list given by flags replaces the list from any other source. Without --bootstrap, the node starts a new network. Other nodes
join it with an address that 'p2pnode id --addrs' prints on any member. Nodes with the same --network and network.secret also find each
other on the local network.

The line "ready" means that the node accepts commands. It also appears if the node cannot join its network, and a warning with the
cause then follows it. 'p2pnode wait ready' blocks until the node has joined.`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			a.ownsFiles = true
			return a.run(c.Context(), func() (node.Config, config.Layers, error) { return a.loadForRun(file, c.Flags()) }, newList)
		},
	}
	c.Flags().Var((*nonEmpty)(&file), "config", "configuration file (default: config.toml in the default location, if it exists)")
	c.Flags().BoolVar(&newList, "new-access-list", false, "start with an empty access list if this authority has lost all or part of its own")
	config.AddFlags(c.Flags())
	listFlagsFirst(c, "bootstrap", "invite", "link", "profile", "network", "listen")
	return c
}

// run runs a node and its API until ctx ends, and then until the node has left.
func (a *app) run(ctx context.Context, load func() (node.Config, config.Layers, error), newList bool) error {
	cfg, from, err := load()
	if err != nil {
		return err
	}
	began := time.Now()
	signal.Ignore(syscall.SIGPIPE) // a reader of its output that goes away does not end a node
	log, logs, err := a.startLog(cfg.Log)
	if err != nil {
		return err
	}
	local, err := a.localAPI(cfg.API.Listen)
	if err != nil {
		return err
	}
	a.warnIfNotService()
	manager := findServiceManager(log)
	gc := new(collector)
	gc.boundMemory(&cfg)
	n, err := node.New(cfg, node.Options{Logger: log, Version: readVersion().Version, API: local, NewList: newList})
	if err != nil {
		return err
	}
	ctx, stop := announcingRestart(ctx, n)
	defer stop()
	serve := func(context.Context) error { return nil }
	if cfg.API.Listen != config.APIOff {
		p := &process{node: n, log: log, logs: logs, load: load, started: from, loaded: from}
		p.running.Store(&cfg)
		serving := apiConfig(&cfg)
		serving.Stop, serving.Process, serving.Logger = stop, p.operations(), log
		serving.Socket = strings.TrimPrefix(local, "unix:")
		server, err := listenAPI(n, serving)
		if err != nil {
			return errors.Join(err, n.Close())
		}
		p.server, serve = server, server.Serve
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		defer stop() // whatever ends the node ends the rest
		return n.Run(ctx)
	})
	g.Go(func() error { return serve(ctx) })
	g.Go(func() error {
		a.reportRun(ctx, n, cfg, log, began)
		return nil
	})
	g.Go(func() error {
		manager.follow(ctx, n)
		return nil
	})
	g.Go(func() error {
		gc.watchStart(ctx, n.Replica().Counts)
		return nil
	})
	g.Go(func() error {
		returnMemory(ctx)
		return nil
	})
	g.Go(func() error {
		relaxTimersWhileStarved(ctx)
		return nil
	})
	return g.Wait()
}

// localAPI returns the address for the commands and programs of the node's user: listen, or the default socket if that is TCP.
func (a *app) localAPI(listen string) (string, error) {
	if listen == config.APIOff || strings.HasPrefix(listen, "unix:") {
		return listen, nil
	}
	paths, err := a.paths()
	if err != nil {
		return "", err
	}
	return "unix:" + paths.Socket, paths.CheckSocket()
}

// listenAPI opens the API, so that a fault shows before the node takes part in anything.
func listenAPI(n *node.Node, cfg api.Config) (*api.Server, error) {
	server, err := api.New(n, cfg)
	if err != nil {
		return nil, err
	}
	return server, server.Listen()
}
