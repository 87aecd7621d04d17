package eventlog

import (
	"testing"

	"github.com/p2pnode/p2pnode/testnet/testkit/puretest"
)

func TestPure(t *testing.T) { puretest.Check(t, ".") }
