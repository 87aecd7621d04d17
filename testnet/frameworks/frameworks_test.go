// Package frameworks runs the Consul registries of kratos and go-micro against nodes on loopback. It is a module of
// its own to keep their dependencies out of the product. Run it with .ci/test frameworks.
package frameworks

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"testing"
	"time"

	kratosconsul "github.com/go-kratos/kratos/contrib/registry/consul/v2"
	kratos "github.com/go-kratos/kratos/v2/registry"
	"github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	micro "go-micro.dev/v5/registry"
	microconsul "go-micro.dev/v5/registry/consul"
)

const deadline = 2 * time.Minute

func listen(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	return l
}

func freeAddress(t *testing.T) string {
	l := listen(t)
	defer l.Close()
	return l.Addr().String()
}

// startNode returns the address of the node's Consul listener.
func startNode(t *testing.T, args ...string) string {
	binary, addr := os.Getenv("P2PNODE_TEST_BINARY"), freeAddress(t)
	require.NotEmpty(t, binary, "set P2PNODE_TEST_BINARY to the path of p2pnode")
	args = append([]string{"--home", t.TempDir(), "run", "--profile", "local", "--consul", addr}, args...)
	cmd := exec.CommandContext(t.Context(), binary, args...)
	cmd.Env, cmd.Stderr = []string{"P2PNODE_CONSUL_REGISTER=true"}, t.Output()
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test kills it
	return addr
}

func clientOf(t *testing.T, addr string) *api.Client {
	client, err := api.NewClient(&api.Config{Address: addr})
	require.NoError(t, err)
	return client
}

func eventually(t *testing.T, check func(*assert.CollectT)) {
	t.Helper()
	require.EventuallyWithT(t, check, deadline, 50*time.Millisecond)
}

// TestFrameworks registers on one of three nodes, and discovers on another.
func TestFrameworks(t *testing.T) {
	seed := freeAddress(t)
	_, port, _ := net.SplitHostPort(seed)
	startNode(t, "--listen", "/ip4/127.0.0.1/tcp/"+port)
	writer, reader := startNode(t, "--bootstrap", seed), startNode(t, "--bootstrap", seed)
	for _, client := range []*api.Client{clientOf(t, writer), clientOf(t, reader)} {
		eventually(t, func(c *assert.CollectT) {
			nodes, _, err := client.Catalog().Nodes(nil)
			require.NoError(c, err)
			require.Len(c, nodes, 3)
		})
	}
	t.Run("kratos", func(t *testing.T) { useKratos(t, writer, reader) })
	for _, name := range []string{"go.micro.server", "OrderService"} {
		t.Run("go-micro/"+name, func(t *testing.T) { useMicro(t, name, writer, reader) })
	}
}

func useKratos(t *testing.T, writer, reader string) {
	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	web, grpc := listen(t), listen(t)
	sent := &kratos.ServiceInstance{
		ID: "host.example", Name: "shop.Cart", Version: "v1", Metadata: map[string]string{"zone": "a"},
		Endpoints: []string{"http://" + web.Addr().String(), "grpc://" + grpc.Addr().String() + "?isSecure=false"},
	}
	registry, client := kratosconsul.New(clientOf(t, writer)), clientOf(t, reader)
	watcher, err := kratosconsul.New(client).Watch(ctx, sent.Name)
	require.NoError(t, err)
	defer watcher.Stop()
	require.NoError(t, registry.Register(ctx, sent))

	var found []*kratos.ServiceInstance
	for len(found) == 0 {
		found, err = watcher.Next()
		require.NoError(t, err)
	}
	require.ElementsMatch(t, sent.Endpoints, found[0].Endpoints)
	require.Equal(t,
		[]any{sent.ID, sent.Name, sent.Version, sent.Metadata},
		[]any{found[0].ID, found[0].Name, found[0].Version, found[0].Metadata})

	awaitNone := func(passing bool) {
		eventually(t, func(c *assert.CollectT) {
			listed, _, err := client.Health().Service(sent.Name, "", passing, nil)
			require.NoError(c, err)
			require.Empty(c, listed)
		})
	}
	grpc.Close() // the heartbeat and the check of the other port still pass
	awaitNone(true)
	require.NoError(t, registry.Deregister(ctx, sent))
	awaitNone(false)
}

func useMicro(t *testing.T, name, writer, reader string) {
	sent := &micro.Service{Name: name, Version: "latest", Nodes: []*micro.Node{
		{Id: name + "-1", Address: "127.0.0.1:9000", Metadata: map[string]string{"protocol": "mucp"}},
	}}
	message := &micro.Value{Name: "Order", Type: "Order", Values: []*micro.Value{{Name: "id", Type: "string"}}}
	for i := range 30 { // each becomes a long tag
		method := &micro.Endpoint{Name: fmt.Sprint("Orders.Call", i), Request: message, Response: message}
		sent.Endpoints = append(sent.Endpoints, method)
	}
	registry := microconsul.NewConsulRegistry(micro.Addrs(writer))
	discovery := microconsul.NewConsulRegistry(micro.Addrs(reader))
	watcher, err := discovery.Watch(micro.WatchService(name))
	require.NoError(t, err)
	defer watcher.Stop()
	defer time.AfterFunc(deadline, watcher.Stop).Stop()
	awaitEvent := func(deleted bool) {
		for {
			event, err := watcher.Next()
			require.NoError(t, err)
			if len(event.Service.Nodes) > 0 && (event.Action == "delete") == deleted {
				return
			}
		}
	}

	for range 2 { // the second call is a heartbeat
		require.NoError(t, registry.Register(sent, micro.RegisterTTL(90*time.Second)))
	}
	awaitEvent(false)
	found, err := discovery.GetService(name)
	require.NoError(t, err)
	require.Equal(t, []*micro.Service{sent}, found)
	all, err := discovery.ListServices()
	require.NoError(t, err)
	require.Contains(t, all, &micro.Service{Name: name})
	require.NoError(t, registry.Deregister(sent))
	awaitEvent(true)
}
