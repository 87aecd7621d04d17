package service

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

var bothFamilies = []netip.Addr{netip.MustParseAddr("10.0.0.7"), netip.MustParseAddr("fd00::7")}

func TestAddressesOfAnInstance(t *testing.T) {
	for _, c := range []struct {
		given Definition
		node  []netip.Addr
		want  string
	}{
		{Definition{}, bothFamilies, "[10.0.0.7] healthy"},
		{Definition{DualStack: true}, bothFamilies, "[10.0.0.7 fd00::7] healthy"},
		{Definition{DualStack: true}, bothFamilies[1:], "[fd00::7] healthy"},
		{Definition{Address: "10.0.0.9"}, bothFamilies, "[10.0.0.9] healthy"},
		{Definition{Address: "db.example"}, nil, "[] healthy"},
		{Definition{}, nil, "[] failing"},
	} {
		c.given.Name, c.given.Port = "web", 80
		r, err := Decode("web", Record{}.Redefined(c.given.WithDefaults(), false).Encode())
		require.NoError(t, err)
		u := Update{ID: "A", Node: &Node{ID: "A", Status: "alive", Addrs: c.node}, Entries: []Entry{r.Entry}}
		catalog := NewCatalog(1).With(u)
		in := catalog.Service("web").Instances[0]
		require.Equal(t, c.want, fmt.Sprint(in.IPs, " ", in.Status()))
		require.Same(t, catalog, catalog.With(u))
	}
	require.ErrorContains(t, Definition{Name: "web", Port: 80, Address: "::1", DualStack: true}.Validate(), "dual_stack")
}
