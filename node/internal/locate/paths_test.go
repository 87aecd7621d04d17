package locate

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSocketFitsTheLimitOfEachSystem(t *testing.T) {
	const macTemp = "/var/folders/ab/cdefghijklmnopqrstuvwxyz012345/T"
	ofLength := func(n int) string { return "/" + strings.Repeat("x", n-1) }
	own := fmt.Sprint("/p2pnode-", os.Getuid())
	for system, limit := range map[string]int{"Linux": 107, "macOS": 103} {
		longest := ofLength(limit - len("/api.sock"))
		for name, c := range map[string]struct{ home, runtimeDir, tempDir, want string }{
			"the longest home that fits": {longest, "/run/user/1", macTemp, longest},
			"a longer home":              {longest + "x", "/run/user/1", macTemp, "/run/user/1/p2pnode"},
			"no runtime directory":       {longest + "x", "", macTemp, macTemp + own},
			"a long runtime directory":   {longest + "x", ofLength(limit - 29), macTemp, macTemp + own},
			"a long temporary directory": {longest + "x", "", ofLength(limit - 21 - len(own)), "/tmp" + own},
		} {
			t.Run(system+"/"+name, func(t *testing.T) {
				t.Setenv("XDG_RUNTIME_DIR", c.runtimeDir)
				t.Setenv("TMPDIR", c.tempDir)
				socket := dataSocket(c.home, limit)
				if filepath.Dir(socket) != c.want || len(socket) > limit {
					t.Errorf("got %s, want at most %d bytes in %s", socket, limit, c.want)
				}
			})
		}
	}
}
