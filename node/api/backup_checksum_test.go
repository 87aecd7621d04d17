package api

import (
	"crypto/sha256"
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"
)

// The checksum of a stored backup depends on how package json writes strings and numbers. The expected hash was made with Go 1.26.
func TestBackupChecksumDoesNotDependOnTheCompiler(t *testing.T) {
	sum := checksum{sha256.New()}
	const line = `{"z": [1e21, 1e-7, -0, 0.10, 9007199254740993, null], "a": "<&>\u2028\b\f\u007f\ud800\ud83e\udee9é", "Z": 1, "Z": true}`
	require.NoError(t, sum.line([]byte(line)))
	require.Equal(t, "a1799e4f8d22994328a8376e01498a69a8d40d696dd46b3e0ef9fbf14d59dfac", hex.EncodeToString(sum.Sum(nil)))
}
