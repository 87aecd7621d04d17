package testnet

// This file writes the configuration of a testnet, and sets up its consensus group.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/consensus"
)

func checkVoters(voters, nodes int) error {
	if most := min(nodes, consensus.MaxVoters); voters < 0 || voters > most {
		return node.NewError(node.CodeBadUsage, nil, fmt.Sprintf("a testnet of %d nodes has 0 to %d voters, not %d", nodes, most, voters), "")
	}
	return nil
}

// configText returns a config.toml with the given settings and voters. It creates the voters' identities if they have none.
func (l Layout) configText(voters []PlannedNode, config string) (string, error) {
	if len(voters) == 0 {
		return config, nil
	}
	var ids []string
	for _, n := range voters {
		file := filepath.Join(l.Home(n.Name), node.DefaultConfig(node.ProfileLocal).Node.IdentityFile)
		key, err := node.LoadIdentity(file)
		if errors.Is(err, os.ErrNotExist) {
			key, err = node.MakeIdentity(file)
		}
		if err != nil {
			return "", err
		}
		id, err := peer.IDFromPrivateKey(key)
		if err != nil {
			return "", err
		}
		ids = append(ids, strconv.Quote(id.String()))
	}
	return "consensus.voters = [" + strings.Join(ids, ", ") + "]\n" + config, nil
}

// Configure writes config to every node's config.toml, and lists the first nodes there as the voters.
func (l Layout) Configure(p Plan, voters int, config string) error {
	config, err := l.configText(p.Nodes[:voters], config)
	if err != nil || config == "" {
		return err
	}
	for _, n := range p.Nodes {
		paths, err := node.HomePaths(l.Home(n.Name))
		if err != nil {
			return err
		}
		if err := writeFile(paths.Config, []byte(config)); err != nil {
			return err
		}
	}
	return nil
}

// founded reports whether every node knows a leader and all voters vote, or the testnet has no group.
func (l Layout) founded(ctx context.Context, p Plan) bool {
	return p.Voters == 0 || !slices.ContainsFunc(p.Nodes, func(n PlannedNode) bool {
		client, err := api.NewClient("unix:" + l.Socket(n.Name))
		if err != nil {
			return true
		}
		defer client.Close()
		s, err := client.Consensus(ctx)
		return err != nil || s.State != consensus.StateReady || slices.ContainsFunc(s.Voters, func(v api.ConsensusVoter) bool { return v.Problem != "" })
	})
}
