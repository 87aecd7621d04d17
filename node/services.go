// This file wires service discovery into the node.

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/gossipstate/service/live"
	"github.com/p2pnode/p2pnode/node/internal/catalog"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/program"
)

// Services returns the node's service discovery: its own instances, and the catalog of all. Use Reload rather than its method Configure.
func (n *Node) Services() *live.Services { return n.services }

// AnnounceRestart makes all members keep the status of this node's instances for up to a minute. Call it just before
// stopping the node. A failure is logged, and the stop is then a plain one.
func (n *Node) AnnounceRestart(ctx context.Context) {
	if !feature.Closed(n.ready) {
		return // the node has not published anything yet
	}
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	if err := n.services.AnnounceRestart(ctx); err != nil {
		n.log.Warn("cannot announce the restart; this node's instances are unlisted until it is back", "error", err)
	}
}

func (n *Node) makeServices() (err error) {
	if err := n.cfg.findCheckCommands(); err != nil {
		return err
	}
	topic, err := n.replica.Topic(n.cfg.Catalog.Topic)
	if err != nil {
		return err
	}
	awaitSync := func(ctx context.Context) error {
		_, err := topic.AwaitContact(ctx, replica.ContactCurrent, replica.ContactCutOff)
		return err
	}
	n.services, err = live.New(n.replica, live.Config{
		Topic: n.cfg.Catalog.Topic, Configured: n.cfg.Services, RunCommand: catalog.CommandRunner(n.cfg.DataDir, n.log),
		AwaitSync: awaitSync, StaleFor: n.cfg.Catalog.StaleFor, Logger: n.log,
	})
	return err
}

func (v *validator) services(c *Config) {
	v.require(c.Catalog.Topic == "" || slices.Contains(c.Network.Topics, c.Catalog.Topic), "catalog.topic", strconv.Quote(c.Catalog.Topic),
		"must be one of network.topics")
	v.require(len(c.Services) <= service.MaxInstances, "service", fmt.Sprintf("%d tables", len(c.Services)), live.ErrTooMany.Error())
	taken := map[string]bool{}
	for i, d := range c.Services {
		table, id := fmt.Sprintf("service[%d].", i+1), cmp.Or(d.ID, d.Name)
		if e, invalid := errors.AsType[*service.FieldError](d.Validate()); invalid {
			v.require(false, table+e.Field, e.Value, e.Want)
		}
		v.require(!taken[id], table+"id", strconv.Quote(id), "an earlier instance has this id, which defaults to the name: set another id")
		v.require(len(d.CheckCommand) == 0 || program.Valid(d.CheckCommand), table+"check_command", fmt.Sprintf("%q", d.CheckCommand),
			`must list a program and its arguments, such as ["pg_isready", "-q"]`)
		v.require(d.CheckCAFile == "" || filepath.IsAbs(d.CheckCAFile), table+"check_ca_file", strconv.Quote(d.CheckCAFile),
			"must be an absolute path")
		taken[id] = id != ""
	}
}

// findCheckCommands returns an error unless the commands of all checks can be executed.
func (c *Config) findCheckCommands() error {
	for i, d := range c.Services {
		if len(d.CheckCommand) == 0 {
			continue
		}
		if err := program.Find(d.CheckCommand[0], c.DataDir); err != nil {
			return NewError(CodeBadConfig, err, fmt.Sprintf("service[%d].check_command: %v", i+1, err), commandHint)
		}
	}
	return nil
}
