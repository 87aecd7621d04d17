package main

import (
	"github.com/spf13/pflag"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/testnet"
)

// loadConfig returns the configuration of the selected node. file is the value of --config, or "". flags are those of run, and nil
// for other commands.
func (a *app) loadConfig(file string, flags *pflag.FlagSet) (node.Config, error) {
	cfg, _, err := a.loadLayers(file, flags)
	return cfg, err
}

// loadLayers is like loadConfig, and also returns the source of each setting.
func (a *app) loadLayers(file string, flags *pflag.FlagSet) (node.Config, config.Layers, error) {
	if flags == nil {
		flags = pflag.NewFlagSet("", pflag.ContinueOnError)
	}
	paths, err := a.paths()
	if err != nil {
		return node.Config{}, config.Layers{}, err
	}
	fromTestnet, err := a.testnetFlags()
	if err != nil {
		return node.Config{}, config.Layers{}, err
	}
	return config.Load(config.Sources{
		Paths: paths, File: file, Flags: flags, Testnet: fromTestnet, Verbose: a.verbose,
		Warn: func(message string) { a.warn(message, "") },
	})
}

// loadForRun is like loadLayers, and also checks what only a start requires.
func (a *app) loadForRun(file string, flags *pflag.FlagSet) (node.Config, config.Layers, error) {
	cfg, from, err := a.loadLayers(file, flags)
	if err == nil {
		err = config.CheckTickets(&cfg, flags)
	}
	return cfg, from, err
}

// testnetFlags returns the flags that the testnet passes to the node that --node names, or none without --node.
func (a *app) testnetFlags() (*pflag.FlagSet, error) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	if a.node == "" {
		return flags, nil
	}
	args, err := testnet.RunFlags(testnet.Options{}, a.node)
	if err != nil {
		return nil, err
	}
	config.AddFlags(flags)
	return flags, flags.Parse(args)
}
