package main

import (
	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node"
)

func (a *app) stateAllowRollbackCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "allow-rollback",
		Short: "Let release 0.2 open the store of a stopped node",
		Long: `Let release 0.2 open the state store of a stopped node, or say why it would lose keys.

A node marks its store while an older release would damage it, and both 0.1 and 0.2 then refuse it as "data format 2". This
command removes the mark if only 0.1 would do the damage. Do not start 0.1 on the store afterwards.`,
		Args: exactArgs(),
		RunE: func(*cobra.Command, []string) error {
			if a.namedAPI() != "" {
				return usageError("this command works on the data directory of a stopped node: use --home instead of --api")
			}
			cfg, err := a.loadConfig("", nil)
			if err != nil {
				return err
			}
			switch err := node.AllowRollback(cfg.DataDir); {
			case err != nil:
				return err
			case a.json:
				return a.writeJSON(map[string]any{"release": "0.2", "home": cfg.DataDir})
			case !a.quiet:
				a.printf("release 0.2 can open this store\n")
			}
			return nil
		},
	}
}
