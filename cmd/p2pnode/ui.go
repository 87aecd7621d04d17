// This file holds the command ui.

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/dashboard"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

func (a *app) uiCommand() *cobra.Command {
	var (
		write, noOpen bool
		port          uint16
	)
	c := &cobra.Command{
		Use:   "ui",
		Short: "Open a live dashboard in the browser",
		Long: `Serve a dashboard on 127.0.0.1 until Ctrl-C, print its URL, and open that if there is a desktop. A URL admits one
browser and expires after 60 s; press Enter to print another.

The page shows the peer graph, convergence, members, keys, jobs and events as one node sees them. It is read-only unless you
pass --write.

With --node, the page shows the whole testnet, and can write keys and inject faults. The default testnet is also shown if you
name no node and your own is not running.`,
		Example: `  p2pnode ui
  p2pnode ui --node n1
  p2pnode ui --port 4750    # on a server; then on your machine: ssh -L 4750:127.0.0.1:4750 SERVER`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := a.dashboardConfig(c.Context())
			if err != nil {
				return err
			}
			if cfg.Client != nil {
				defer cfg.Client.Close()
			}
			cfg.Write = write || cfg.Testnet != nil && !c.Flags().Changed("write")
			return a.serveDashboard(c.Context(), cfg, port, !noOpen)
		},
	}
	c.Flags().BoolVar(&write, "write", false, "let the page write keys, cancel jobs and run netcheck (default true in a testnet)")
	c.Flags().BoolVar(&noOpen, "no-open", false, "only print the URL")
	c.Flags().Uint16Var(&port, "port", 0, "TCP port to listen on (default: a free one)")
	return c
}

// dashboardConfig selects the node or testnet that the flags name, and checks that it exists.
func (a *app) dashboardConfig(ctx context.Context) (dashboard.Config, error) {
	if a.node != "" && a.api == "" {
		return testnetDashboard(a.node)
	}
	client, err := a.client()
	if err == nil {
		ctx, cancel := a.deadline(ctx, requestTimeout)
		defer cancel()
		_, err = client.Node(ctx)
	}
	_, absent := errors.AsType[*api.UnreachableError](err)
	if absent && firstOf(a.namedAPI(), a.home, os.Getenv(config.EnvHome)) == "" {
		if cfg, err := testnetDashboard("n1"); err == nil {
			return cfg, nil
		}
	}
	return dashboard.Config{Client: client}, err
}

// testnetDashboard selects the testnet of the node that ref names, as for --node.
func testnetDashboard(ref string) (dashboard.Config, error) {
	net, name := splitNodeRef(ref)
	cfg := dashboard.Config{Testnet: &testnet.Options{Name: net}, Node: name}
	_, _, err := testnet.Locate(testnet.Options{}, ref)
	return cfg, err
}

func (a *app) serveDashboard(ctx context.Context, cfg dashboard.Config, port uint16, open bool) error {
	l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(int(port))))
	if err != nil {
		return node.NewError(node.CodePortInUse, err, fmt.Sprintf("cannot serve the dashboard: %v", err), "choose another --port, or omit it")
	}
	defer l.Close()
	server := dashboard.New(cfg)
	printLink := func() {
		if link := server.Link(l.Addr()); a.json {
			_ = a.writeJSON(map[string]any{"url": link, "write": cfg.Write, "valid_seconds": dashboard.CodeLifetime.Seconds()})
		} else {
			a.printf("%s\n", link)
		}
	}
	subject, mode := "the node", "read-only; --write allows changes"
	if cfg.Testnet != nil {
		subject = fmt.Sprintf("testnet %q", cfg.Testnet.Name)
	}
	if cfg.Write {
		mode = "it can make changes"
	}
	a.note("dashboard of %s (%s):", subject, mode)
	printLink()
	a.note("The URL works once, within 60 s. Press Enter for a new one, or Ctrl-C to stop.")
	if open && a.terminal() && !a.json {
		openBrowser(server.Link(l.Addr()))
	}
	keepRunningInBackground()
	go func() { // a read of standard input cannot be interrupted, so this ends with the process
		for lines := bufio.NewScanner(a.in); lines.Scan(); {
			printLink()
		}
	}()
	ctx, cancel := a.deadline(ctx, 0)
	defer cancel()
	if err := server.Serve(ctx, l); err != nil {
		return err
	}
	return ended(ctx)
}

// openBrowser opens url on the desktop, if there is one. It ignores failures, since the user can open the printed URL.
func openBrowser(url string) {
	var cmd *exec.Cmd
	switch {
	case runtime.GOOS == "darwin":
		cmd = exec.Command("open", url)
	case runtime.GOOS == "windows":
		cmd = exec.Command("rundll32", "url.dll,FileProtocolHandler", url)
	case os.Getenv("DISPLAY") != "" || os.Getenv("WAYLAND_DISPLAY") != "":
		cmd = exec.Command("xdg-open", url)
	default:
		return
	}
	go cmd.Run()
}
