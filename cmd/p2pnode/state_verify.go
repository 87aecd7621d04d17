package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/input"
)

func (a *app) stateVerifyCommand() *cobra.Command {
	var want origin
	c := &cobra.Command{
		Use:   "verify FILE|-",
		Short: "Verify a proof, an export or a backup offline",
		Long: `Verify the output of 'p2pnode state get KEY --proof', 'p2pnode state export' or 'p2pnode backup'. Use - to read standard input.
No node is needed.

A proof shows that an owner signed an entry for one network and topic. It does not show that the entry is current: the key may
have been changed or deleted since. The creator of a proof chooses its owner, network and topic, so use --owner, --network and
--topic to require the ones that you expect.

Each line of an export is verified separately, to check that its owner signed exactly that state for the network. Lines that
fail are reported by number, and so is a missing trailer. Use --network to require a network.

The exit code is 5 if verification fails or a requirement is not met, and 2 if the file is none of these.`,
		Args: exactArgs("FILE"),
		RunE: func(c *cobra.Command, args []string) error {
			if err := want.check(c.Flags()); err != nil {
				return err
			}
			ctx, cancel := a.deadline(c.Context(), 0)
			defer cancel()
			in, name, err := a.open(ctx, args[0])
			if err != nil {
				return readError(name, err)
			}
			defer in.Close()
			unpacked, err := input.Gunzip(in)
			if err != nil {
				return readError(name, err)
			}
			text := bufio.NewReader(input.NewReader(unpacked))
			if api.IsBackup(text) {
				if want.owner != "" || want.topic != "" {
					return usageError("%s is a backup: --owner and --topic apply only to a proof", plain(name))
				}
				return a.verifyBackup(text, name, want.network)
			}
			if api.IsExport(text) {
				if want.owner != "" || want.topic != "" {
					return usageError("%s is an export: --owner and --topic apply only to a proof", plain(name))
				}
				return a.verifyExport(ctx, text, name, want.network)
			}
			p, err := readProof(text, name)
			if err != nil {
				return err
			}
			v, err := p.Verify()
			if err != nil {
				return node.NewError(node.CodeNotVerified, err, "the proof failed verification: "+err.Error(), "")
			}
			if err := want.compare(v); err != nil {
				return err
			}
			return a.showVerified(v)
		},
	}
	f := c.Flags()
	f.StringVar(&want.owner, "owner", "", "require this signer, given as a full peer ID")
	f.StringVar(&want.network, "network", "", "require this network")
	f.StringVar(&want.topic, "topic", "", "require this state topic")
	return c
}

// origin is the owner, network and topic that a proof must match. An empty field matches anything.
type origin struct{ owner, network, topic string }

// check rejects flag values that no proof could match. That includes an empty value, which most likely comes from an
// unset variable.
func (o *origin) check(f *pflag.FlagSet) error {
	if f.Changed("owner") {
		id, err := peer.Decode(o.owner)
		if err == nil {
			_, err = replica.OwnerOf(id)
		}
		if err != nil {
			return usageError("--owner %q: must be a full peer ID, such as 12D3KooW…, because names cannot be resolved offline", plain(o.owner))
		}
		o.owner = id.String()
	}
	if f.Changed("network") {
		if err := wire.CheckName("network", o.network); err != nil {
			return usageError("--network: %v", err)
		}
	}
	if f.Changed("topic") {
		if err := wire.CheckName("topic", o.topic); err != nil {
			return usageError("--topic: %v", err)
		}
	}
	return nil
}

// compare returns an error that lists the fields in which the verified proof v differs from o.
func (o *origin) compare(v api.Verified) error {
	var others []string
	for _, c := range []struct{ what, want, have string }{
		{"owner", o.owner, v.Owner}, {"network", o.network, v.Network}, {"topic", o.topic, v.Topic},
	} {
		if c.want != "" && c.want != c.have {
			others = append(others, fmt.Sprintf("for %s %s, not %s", c.what, c.have, c.want))
		}
	}
	if len(others) == 0 {
		return nil
	}
	return node.NewError(node.CodeNotVerified, nil, "the proof is valid, but it is "+strings.Join(others, "; "), "")
}

// readProof reads a proof from in. name identifies the input in errors.
func readProof(in io.Reader, name string) (api.Proof, error) {
	text, err := io.ReadAll(io.LimitReader(in, api.MaxProof+1))
	if err != nil {
		return api.Proof{}, readError(name, err)
	}
	if len(bytes.TrimSpace(text)) == 0 {
		return api.Proof{}, node.NewError(node.CodeBadProof, nil, plain(name)+" is empty", "check that the command that wrote it succeeded")
	}
	p, err := api.ParseProof(text)
	if err != nil {
		return api.Proof{}, node.NewError(node.CodeBadProof, err, plain(name)+" is not a proof: "+err.Error(),
			"create a proof with 'p2pnode state get KEY --proof'")
	}
	return p, nil
}

func (a *app) showVerified(v api.Verified) error {
	switch {
	case a.json:
		return a.writeJSON(v)
	case a.quiet:
		return nil
	}
	what := plain(v.Key) + " = " + quoted(v.Value, 60)
	if v.Deleted {
		what = plain(v.Key) + " deleted"
	}
	a.printf("%s version %s, signed by %s on network %s, topic %s, at generation %s version %s\n",
		what, v.Version, v.Owner, v.Network, v.Topic, v.Generation, v.StateVersion)
	return nil
}
