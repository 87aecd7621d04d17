package main

// This file starts the contenders of the consensus measures: three p2pnode voters, and three members of etcd (etcd.go). Both take
// client requests on a Unix socket and store their logs on the same disk.

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/p2pnode/p2pnode/node/api"
)

// groupSize is the number of voters.
const groupSize = 3

// voter is a member of a consensus group.
type voter interface {
	// writer returns a function that commits one value through this member. Each concurrent writer takes its own.
	writer() (func(context.Context) error, error)
	leads(ctx context.Context) (bool, error)
	// locked returns the contender's own command that runs program while it holds a lock.
	locked(ctx context.Context, program ...string) *exec.Cmd
}

// besideEtcd returns p2pnode, started by start, and etcd as the contenders of a family.
func besideEtcd(f family, start starter) []*contender {
	etcd := &contender{name: "etcd", family: f, start: startEtcd, sees: all}
	for _, program := range []string{"etcd", "etcdctl"} {
		if _, err := exec.LookPath(program); err != nil {
			etcd.absent = "skipped: " + program + " is not on the PATH"
		}
	}
	return []*contender{{name: reference, family: f, start: start, sees: all}, etcd}
}

// committing returns groupSize if v can commit a value, which is when a cluster counts it as ready.
func committing(ctx context.Context, v voter) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	write, err := v.writer()
	if err == nil {
		err = write(ctx)
	}
	return groupSize * one(err == nil), err
}

// p2pVoter is a p2pNode that votes.
type p2pVoter struct{ *p2pNode }

// p2pnodeVoters starts nodes that all vote. It creates their identities first, because each node needs the whole list.
func p2pnodeVoters(binary string) starter {
	var mu sync.Mutex
	starters := map[*cluster]starter{}
	starterOf := func(cl *cluster) (starter, error) {
		mu.Lock()
		defer mu.Unlock()
		if starters[cl] == nil {
			var ids []string
			for i := range cl.members {
				id, err := createIdentity(binary, filepath.Join(cl.dir, nodeName(i)))
				if err != nil {
					return nil, err
				}
				ids = append(ids, id)
			}
			starters[cl] = p2pnode(binary, "P2PNODE_CONSENSUS_VOTERS="+strings.Join(ids, ","), "P2PNODE_CONSENSUS_ELECTION_TIMEOUT=1s")
		}
		return starters[cl], nil
	}
	return func(ctx context.Context, cl *cluster, i, join int) (member, error) {
		start, err := starterOf(cl)
		if err != nil {
			return nil, err
		}
		m, err := start(ctx, cl, i, join)
		if err != nil {
			return nil, err
		}
		return &p2pVoter{m.(*p2pNode)}, nil
	}
}

func createIdentity(binary, home string) (id string, err error) {
	for _, command := range []string{"init", "id"} {
		cmd := exec.Command(binary, command, "--home", home)
		cmd.Env = cleanEnvironment()
		out, err := cmd.Output()
		if err != nil {
			return "", fmt.Errorf("p2pnode %s: %w", command, err)
		}
		id = strings.TrimSpace(string(out))
	}
	return id, nil
}

func (p *p2pVoter) alive(ctx context.Context) (int, error) { return committing(ctx, p) }

func (p *p2pVoter) writer() (func(context.Context) error, error) {
	client, err := api.NewClient(p.client.Addr()) // HTTP/1.1 needs a connection for each concurrent request
	return func(ctx context.Context) error {
		_, err := client.Broadcast(ctx, "compare", []byte(payloadOf(0)), api.BroadcastOptions{Order: api.OrderTotal})
		return err
	}, err
}

func (p *p2pVoter) leads(ctx context.Context) (bool, error) {
	status, err := p.client.Consensus(ctx)
	return status.Role == "leader", err
}

func (p *p2pVoter) locked(ctx context.Context, program ...string) *exec.Cmd {
	return p.command(ctx, append([]string{"lock", "run", "compare", "--"}, program...)...)
}
