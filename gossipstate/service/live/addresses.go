// This file converts a member to a node of the catalog.

package live

import (
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
)

func nodeOf(m replica.MemberInfo) *service.Node {
	return &service.Node{
		ID: m.ID.String(), Name: m.Name, NameTaken: m.NameTaken, Status: m.Status, Self: m.Self, Addrs: m.IPs, Tags: m.Tags,
	}
}
