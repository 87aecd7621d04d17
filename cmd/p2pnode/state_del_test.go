package main

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func TestDeletionThatDoesNotFitIntoOneWriteTakesSeveral(t *testing.T) {
	var keys []string
	for i := range 2*deleteStep + 1 {
		keys = append(keys, fmt.Sprintf("k/%06d", i))
	}
	for name, c := range map[string]struct {
		refuses func(request int) bool
		deleted int
	}{
		"one write":                 {func(int) bool { return false }, len(keys)},
		"too many keys":             {func(i int) bool { return i == 1 }, len(keys)},
		"tombstones fill the quota": {func(i int) bool { return i == 1 || 3 <= i && i <= 9 }, len(keys)},
		"the quota stays full":      {func(i int) bool { return i != 2 }, deleteStep},
	} {
		synctest.Test(t, func(t *testing.T) {
			requests := 0
			got, err := deleteInSteps(t.Context(), func(after string, limit int) (api.DeletedKeys, error) {
				if requests++; c.refuses(requests) {
					return api.DeletedKeys{}, &api.Error{Code: node.CodeQuotaExceeded}
				}
				rest := keys[slices.Index(keys, after)+1:]
				if limit > 0 {
					rest = rest[:min(limit, len(rest))]
				}
				return api.DeletedKeys{Keys: rest}, nil
			})
			require.Equal(t, c.deleted == len(keys), err == nil, name)
			require.True(t, slices.Equal(keys[:c.deleted], got.Keys), name)
		})
	}
}
