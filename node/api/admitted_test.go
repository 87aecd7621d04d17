package api

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyConcurrentWritesShareTheCheckOfAdmission(t *testing.T) {
	var a admission
	var actual *Problem
	start := time.Now()
	warningAt := func(after time.Duration) *Problem {
		return a.warning(start.Add(after), func() *Problem { return actual })
	}
	refused := &Problem{Detail: "refused"}

	a.begin()
	require.Nil(t, warningAt(0))
	actual = refused
	require.Same(t, refused, warningAt(0), "a lone write checks")
	a.begin()
	require.Same(t, refused, warningAt(0), "a refusal ends the earlier result")
	actual = nil
	require.Nil(t, warningAt(0), "a refusal is not remembered")
	actual = refused
	require.Nil(t, warningAt(admittedFor-1), "concurrent writes share the result")
	require.Same(t, refused, warningAt(admittedFor))
}
