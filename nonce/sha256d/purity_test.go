package sha256d

import (
	"testing"

	"github.com/p2pnode/p2pnode/testnet/puretest"
)

func TestPackageIsPure(t *testing.T) { puretest.Check(t, ".") }
