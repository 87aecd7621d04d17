package main

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) configCheckCommand() *cobra.Command {
	var file string
	c := &cobra.Command{
		Use:   "check [FILE]",
		Short: "Check the configuration without starting a node",
		Long: `Check the settings that 'p2pnode run' would use with the same flags and environment, and the files that they name: the identity,
the tokens, the certificates and the handlers' programs. FILE is the same as --config.

The command changes nothing and opens no port, so it can run beside the node. It fails with the error and the exit code that
'p2pnode run' would give, which is 2 for an invalid setting.`,
		Example: `  p2pnode config check && p2pnode reload
  p2pnode config check new.toml`,
		Args: argsBetween(0, "FILE"),
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case len(args) == 1 && file != "":
				return usageError("FILE and --config are mutually exclusive")
			case len(args) == 1 && args[0] == "":
				return usageError("FILE is empty")
			}
			cfg, from, err := a.loadForRun(firstOf(append(args, file)...), c.Flags())
			if err == nil {
				err = checkFiles(&cfg)
			}
			switch {
			case err != nil:
				return err
			case a.json:
				return a.writeJSON(struct {
					Schema  string `json:"schema"`
					File    string `json:"file"` // "" if there is none
					Profile string `json:"profile"`
				}{"p2pnode.config-check/v1", from.File(), cfg.Profile})
			case a.quiet:
			case from.File() == "":
				a.printf("the configuration is valid (profile %s, no configuration file)\n", cfg.Profile)
			default:
				a.printf("%s is valid (profile %s)\n", plain(from.File()), cfg.Profile)
			}
			return nil
		},
	}
	c.Flags().Var((*nonEmpty)(&file), "config", "configuration file (default: config.toml in the default location, if it exists)")
	config.AddFlags(c.Flags())
	return c
}

// checkFiles reads the files that a node with a valid configuration would read at its start.
func checkFiles(cfg *node.Config) error {
	err := cfg.CheckFiles()
	if cfg.API.Listen != config.APIOff {
		server := apiConfig(cfg)
		err = errors.Join(err, server.CheckFiles())
	}
	return err
}

// apiConfig returns the API's settings.
func apiConfig(cfg *node.Config) api.Config {
	return api.Config{
		Listen: cfg.API.Listen, TokenFile: cfg.InDataDir(cfg.API.TokenFile), CertFile: cfg.InDataDir(cfg.API.TLSCert),
		KeyFile: cfg.InDataDir(cfg.API.TLSKey), Probes: cfg.Metrics.Listen, TokenStore: cfg.InDataDir("api-tokens.json"),
		GroupSocket: cfg.API.GroupSocket, Group: cfg.API.Group, GroupScope: cfg.API.GroupScope,
		Consul: cfg.Consul.Listen, ConsulDatacenter: cfg.Consul.Datacenter, ConsulKV: cfg.Consul.KV.Items(),
		ConsulRegister: cfg.Consul.Register, ConsulIgnoreConsistent: cfg.Consul.IgnoreConsistent,
	}
}
