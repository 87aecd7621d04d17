package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) stateDelCommand() *cobra.Command {
	var o api.WriteOptions
	var version uint64
	c := &cobra.Command{
		Use:   "del KEY",
		Short: "Delete a key",
		Long:  "Delete a key. A tombstone replaces it for state.tombstone_ttl, so that the deletion also reaches nodes that are offline.",
		Args:  exactArgs("KEY"),
		RunE: func(c *cobra.Command, args []string) (err error) {
			if err := checkWait(o.Wait); err != nil {
				return err
			}
			if o.IfVersion, err = ifVersion(c.Flags(), version, false); err != nil {
				return err
			}
			return a.write(c.Context(), o, func(ctx context.Context, node *api.Client, o api.WriteOptions) error {
				w, err := node.Delete(ctx, args[0], o)
				a.warnOfWrite(w)
				switch {
				case err != nil:
					return err
				case a.json:
					return a.writeJSON(w)
				case !a.quiet:
					a.printf("%s deleted  version %s  %s\n", cell(w.Key, 60), w.Version, reach(w))
				}
				return nil
			})
		},
	}
	c.Flags().Uint64Var(&version, "if-version", 0, "delete only if the key is at this version")
	c.Flags().StringVar(&o.Wait, "wait", "", "wait until this many other members have the change: a number, or all")
	return c
}
