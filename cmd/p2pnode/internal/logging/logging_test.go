package logging

import (
	"testing"

	golog "github.com/ipfs/go-log/v2"
	"github.com/stretchr/testify/require"
)

func TestLogLevels(t *testing.T) {
	debug, info, warn, errs := golog.LevelDebug, golog.LevelInfo, golog.LevelWarn, golog.LevelError
	for _, c := range []struct {
		flag           golog.LogLevel
		env            string
		own, dht, rest golog.LogLevel
	}{
		{info, "", info, errs, errs},
		{debug, "", debug, debug, debug},
		{info, "dht=debug", info, debug, errs},
		{info, "debug", debug, debug, debug},
		{info, "warn,dht=DEBUG", info, debug, warn},
		{debug, "error", debug, errs, errs},
		{debug, "dht=error", debug, errs, debug},
		{info, "p2pnode=warn", warn, errs, errs},
		{info, "loud,,swarm2=,dht=info", info, info, errs},
	} {
		rest, named := parseGologLevel(c.env)
		cfg := gologConfig(c.flag, rest, named)
		dht, ok := cfg.SubsystemLevels["dht"]
		if !ok {
			dht = cfg.Level
		}
		require.Equal(t, []golog.LogLevel{c.own, c.dht, c.rest}, []golog.LogLevel{cfg.SubsystemLevels[OwnLogger], dht, cfg.Level}, "%+v", c)
	}
}
