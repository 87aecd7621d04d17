package main

import (
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
)

func TestTagFlag(t *testing.T) {
	var anyValue []string
	parse := func(args ...string) (map[string]string, error) {
		c := &cobra.Command{}
		tags := addTagFlag(c, &anyValue, "a tag")
		return tags, c.ParseFlags(args)
	}
	got, err := parse("--tag", "zone=eu", "--tag=list=a,b=c", "--tag", "empty=", "--tag", "zone=eu", "--tag", "gpu")
	require.NoError(t, err)
	require.Equal(t, []string{"empty=", "list=a,b=c", "zone=eu"}, config.TagPairs(got))
	require.Equal(t, []string{"gpu"}, anyValue)

	for _, bad := range []string{"=eu", ""} {
		_, err = parse("--tag", bad)
		require.ErrorContains(t, err, "must be NAME=VALUE")
	}
	_, err = parse("--tag", "zone=eu", "--tag", "zone=us")
	require.ErrorContains(t, err, "only one value")
}
