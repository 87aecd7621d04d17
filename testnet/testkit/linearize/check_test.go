package linearize

import (
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"
)

func TestCheckRejectsEachViolation(t *testing.T) {
	write := func(payload string, token, seq uint64) operation {
		return operation{kind: appendOp, payload: payload, token: token, seq: seq}
	}
	grant := func(token uint64) operation { return operation{kind: grantOp, token: token} }
	at := func(s int64) time.Time { return time.Unix(s, 0) }
	for _, c := range []struct {
		name   string
		ops    []operation // one after the other
		log    []string
		leases []interval
		want   string
	}{
		{name: "valid", ops: []operation{grant(5), write("a", 5, 1), grant(7), write("b", 5, 0), write("c", 0, 2)}, log: []string{"a", "c"}},
		{name: "repeated", ops: []operation{write("a", 0, 2)}, log: []string{"a", "a"}, want: "twice"},
		{name: "lost", ops: []operation{write("a", 0, 1)}, want: "acknowledged as record 1"},
		{name: "reordered", ops: []operation{write("a", 0, 2), write("b", 0, 1)}, log: []string{"b", "a"}, want: "appends are not"},
		{name: "old token writes", ops: []operation{grant(5), grant(7), write("a", 5, 1)}, log: []string{"a"}, want: "register is not"},
		{name: "falling token", ops: []operation{grant(7), grant(5)}, want: "register is not"},
		{name: "stale read", ops: []operation{grant(5), {kind: releaseOp, token: 5}, {kind: holderOp, token: 5}}, want: "register is not"},
		{name: "overlap", leases: []interval{{5, at(1), at(3)}, {7, at(2), at(4)}}, want: "overlap by 1s"},
	} {
		h := &History{leases: c.leases}
		for i, op := range c.ops {
			h.ops = append(h.ops, porcupine.Operation{Input: op, Call: int64(2 * i), Return: int64(2*i + 1)})
		}
		if err := h.Check(c.log); c.want == "" {
			require.NoError(t, err, c.name)
		} else {
			require.ErrorContains(t, err, c.want, c.name)
		}
	}
}
