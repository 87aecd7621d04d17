package wire_test

import (
	"testing"

	"github.com/p2pnode/p2pnode/testnet/testkit/puretest"
)

// Only this package is checked, not pb, whose generated code builds a type table lazily behind a sync.Once.
func TestPackageIsPure(t *testing.T) { puretest.Check(t, ".") }
