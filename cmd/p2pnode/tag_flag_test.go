package main

import (
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

func TestTagFlag(t *testing.T) {
	parse := func(args ...string) (map[string]string, error) {
		c := &cobra.Command{}
		tags := addTagFlag(c, "a tag")
		return tags, c.ParseFlags(args)
	}
	got, err := parse("--tag", "zone=eu", "--tag=list=a,b=c", "--tag", "empty=", "--tag", "zone=eu")
	require.NoError(t, err)
	require.Equal(t, []string{"empty=", "list=a,b=c", "zone=eu"}, tagPairs(got))

	for _, bad := range []string{"zone", "=eu", ""} {
		_, err = parse("--tag", bad)
		require.ErrorContains(t, err, "must be NAME=VALUE")
	}
	_, err = parse("--tag", "zone=eu", "--tag", "zone=us")
	require.ErrorContains(t, err, "only one value")
}
