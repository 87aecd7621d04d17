package gossipstate

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEveryAccessListChangeYieldsItsLogEvents(t *testing.T) {
	a, by, member, joiner := listWith(), ID{1}, ID{2}, ID{3}
	expect := func(edit []Mutation, want ...AccessEvent) {
		t.Helper()
		require.Equal(t, want, a.Events(edit))
		a = a.With(edit)
	}
	must := func(edit []Mutation, err error) []Mutation {
		require.NoError(t, err)
		return edit
	}
	expect(a.Grant(member, RoleMember), AccessEvent{Action: "grant", Member: member, Detail: "member"})
	expect(a.AssignNames([]NameClaim{{Owner: member, Name: "m"}}, 0))
	rule := AccessEvent{Action: "allow-write", Member: member, Name: "m", Detail: `prefix "app/"`}
	expect(a.AllowWrite(member, "app/"), rule)
	expect(must(a.DenyWrite(member, "app/")), AccessEvent{Action: "deny-write", Member: member, Name: "m", Detail: rule.Detail})
	expect(must(a.OpenWrite("app/")), AccessEvent{Action: "open-write", Detail: rule.Detail})
	expect(a.AllowWrite(member, "app/"), rule)
	expect(a.Forget(member, 7), AccessEvent{Action: "forget", Member: member, Name: "m"})
	expect(must(a.Revoke(by, member)), AccessEvent{Action: "revoke", Member: member, Name: "m"})

	i := Invite{Key: ID{9}, Issuer: by, Root: by, Expires: 1, Uses: 1, Name: "db", ReadOnly: true, Ephemeral: true}
	expect(a.PutInvite(i), AccessEvent{Action: "invite", Name: "db", Detail: "invite 090000000000: read-only, uses 1, ephemeral"})
	join, _ := a.Redeem(i, joiner, 0)
	expect(join, AccessEvent{Action: "join", Member: joiner, Name: "db", Detail: "read-only, ephemeral"})
	expect(must(a.Retire(by, joiner, "db")), AccessEvent{Action: "retire", Member: joiner, Name: "db"})
	expect(append(a.AllowReturn(i.Key, joiner), a.Unlist(joiner)...))
	i.Revoked = true
	expect(a.PutInvite(i), AccessEvent{Action: "revoke-invite", Name: "db", Detail: "invite 090000000000"})
	expect(a.DropInvite(i.Key))
}

func TestTheAccessLogKeepsTheNewestEventsWithinItsLimits(t *testing.T) {
	for name, c := range map[string]struct{ commits, each, restarts, atLeast int }{
		"one process":   {300, 5, 0, 1000},
		"one big edit":  {1, 3000, 0, 1000},
		"many restarts": {300, 1, 1, maxLogSegments},
	} {
		t.Run(name, func(t *testing.T) {
			a, all := listWith(), []AccessEvent(nil)
			for commit := range c.commits {
				for range c.each {
					all = append(all, AccessEvent{1_800_000_000_000, ID{1}, "token ci", "grant", ID{2}, fmt.Sprint("n", len(all)), "member"})
				}
				a = a.With(a.AppendLog(Generation(commit*c.restarts), all[len(all)-c.each:]))
			}
			log, size := a.Log(), 0
			require.GreaterOrEqual(t, len(log), c.atLeast)
			require.Equal(t, all[len(all)-len(log):], log)
			for _, key := range a.liveKeys(logPrefix) {
				size += len(a.entries[key].Entry.Value)
			}
			require.LessOrEqual(t, size, maxLogBytes)
			require.LessOrEqual(t, len(a.liveKeys(logPrefix)), maxLogSegments)
		})
	}
}

func TestARestoreBringsBackTheLogAndTheNames(t *testing.T) {
	event := AccessEvent{Time: 5, Authority: ID{1}, Action: "grant"}
	saved := withNames(listWith(ID{2}), NameClaim{Owner: ID{2}, Name: "db"})
	edit := saved.AppendLog(3, []AccessEvent{event})
	require.Equal(t, fmt.Sprintf("access/log/0000000000000005.0000000000000003.01%062d", 0), edit[0].Key)
	require.Equal(t, `{"time":5,"action":"grant"}`+"\n", string(edit[0].Value))

	edit, _ = listWith().Restore(saved.With(edit))
	restored := listWith().With(edit)
	require.Equal(t, []AccessEvent{event}, restored.Log())
	require.Equal(t, ID{2}, holderOf(restored, "db"))
}
