package main

import (
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVersionIsThatOfAnInstalledModule(t *testing.T) {
	for name, c := range map[string]struct {
		module debug.Module
		want   string
	}{
		"installed at a tag":         {debug.Module{Version: "v0.6.3", Sum: "h1:x"}, "0.6.3"},
		"installed at a commit":      {debug.Module{Version: "v0.0.0-20270102030405-0123456789ab", Sum: "h1:x"}, "0.0.0-20270102030405-0123456789ab"},
		"built in a checkout":        {debug.Module{Version: "v0.0.0-20270102030405-0123456789ab+dirty"}, release},
		"built without a repository": {debug.Module{Version: "(devel)"}, release},
	} {
		require.Equal(t, c.want, versionOf(&debug.BuildInfo{Main: c.module}).Version, name)
	}
	require.Equal(t, release, versionOf(nil).Version)
}
