package logging

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
)

func TestTerminalLogHasOneLineOfTextForEachRecord(t *testing.T) {
	var out strings.Builder
	log := zap.New(terminalCore{out: &out}, zap.AddCaller())
	log.Named(OwnLogger).With(zap.String("topic", "main")).Info("joined", zap.Any("addrs", []string{"a", "b"}))
	log.Named("dht").Warn("failed\x1b[2J", zap.Error(errors.New("no\nroute to host")))
	require.Regexp(t, `^\d\d:\d\d:\d\d  joined  topic=main  addrs=a,b
\d\d:\d\d:\d\d  warning: dht: failed\S+  error="no\S+route to host"
$`, out.String())
	require.NotContains(t, out.String(), "\x1b")
}
