package gossipstate

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// U+A7CB is a capital letter since Unicode 16. A node that was built with Go 1.26 ignores an entry whose key has its small form.
func TestKeyOfANameDoesNotDependOnTheCompiler(t *testing.T) {
	require.Equal(t, namePrefix+"é\ua7cb", nameKey("É\ua7cb"))
}
