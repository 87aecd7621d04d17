package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyTheFirstDeliveryAtEachNodeCounts(t *testing.T) {
	d, start := newDeliveries(), time.Unix(1000, 0)
	d.add(0, 7, start)
	d.add(1, 7, start.Add(time.Second))
	d.add(0, 8, start.Add(2*time.Second))
	d.add(1, 7, start.Add(3*time.Second))

	nodes, last := d.of(7)
	require.Equal(t, 2, nodes)
	require.Equal(t, start.Add(time.Second), last)
	total, latest := d.all()
	require.Equal(t, 3, total)
	require.Equal(t, start.Add(2*time.Second), latest)
}
