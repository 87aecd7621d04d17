package gossipstate

// This file derives the entries of the access log from a change of the list.

import (
	"fmt"
	"slices"
	"strings"
)

// Events describes what committing edit does to the list. The caller sets Time, Authority and Actor. Changes of names and other
// maintenance have no event, and the end of a membership includes that of its write rules.
func (a *Access) Events(edit []Mutation) []AccessEvent {
	after := a.With(edit)
	var events, rules []AccessEvent
	var subjects []ID
	joins := map[ID]bool{}
	for _, m := range edit {
		if owner, ok := subjectOf(m.Key); ok && !slices.Contains(subjects, owner) {
			subjects = append(subjects, owner)
		}
		if joiner, ok := joinerIn(m.Key); ok {
			joins[joiner] = true
		}
		if key, ok := ownerIn(m.Key, invitePrefix); ok && !m.Delete {
			events = append(events, inviteEvent(after.invites[key]))
		}
		if owner, ok := ownerIn(m.Key, forgetPrefix); ok && !m.Delete {
			events = append(events, AccessEvent{Action: "forget", Member: owner, Name: a.nameOf[owner].name})
		}
		if topic, ok := topicIn(m.Key); ok {
			events = append(events, publishEvent(topic, m.Delete))
		}
		if prefix, ok := strings.CutPrefix(m.Key, writePrefix); ok {
			rules = append(rules, a.ruleEvents(after, prefix)...)
		}
	}
	for _, owner := range subjects {
		e := a.memberEvent(after, owner)
		if joins[owner] && e.Action == "grant" {
			e.Action = "join"
		}
		if e.Action != "" {
			events = append(events, e)
		}
		rules = slices.DeleteFunc(rules, func(r AccessEvent) bool { return r.Member == owner && !after.Member(owner) })
	}
	return append(events, rules...)
}

// subjectOf returns the owner whose membership an entry concerns.
func subjectOf(key string) (ID, bool) {
	for _, prefix := range []string{memberPrefix, ephemeralPrefix, revokedPrefix} {
		if owner, ok := ownerIn(key, prefix); ok {
			return owner, true
		}
	}
	return ID{}, false
}

// joinerIn returns the owner in the key of one use of an invite.
func joinerIn(key string) (ID, bool) {
	use, isInvite := strings.CutPrefix(key, invitePrefix)
	_, joiner, _ := strings.Cut(use, "/")
	owner, ok := ownerIn(joiner, "")
	return owner, isInvite && ok
}

// memberEvent describes a change of the entries about owner. Its Action is empty for maintenance.
func (a *Access) memberEvent(after *Access, owner ID) AccessEvent {
	e := AccessEvent{Member: owner, Name: a.nameOf[owner].name}
	switch grant := after.entries[keyOf(memberPrefix, owner)]; {
	case grant.Live():
		e.Action, e.Name, e.Detail = "grant", after.nameOf[owner].name, string(grant.Entry.Value)
		if _, ephemeral := after.Ephemeral(owner); ephemeral {
			e.Detail += ", ephemeral"
		}
	case after.Distrusted(owner):
		if e.Action = "revoke"; after.Retired(owner) {
			e.Detail = "keys kept"
		}
	case a.Member(owner):
		e.Action = "retire"
	}
	if after.KeysDropped(owner) {
		e.Detail = "keys dropped"
	}
	return e
}

func inviteEvent(i Invite) AccessEvent {
	if i.Revoked {
		return AccessEvent{Action: "revoke-invite", Name: i.Name, Detail: fmt.Sprintf("invite %x", i.Key[:6])}
	}
	e := AccessEvent{Action: "invite", Name: i.Name, Detail: fmt.Sprintf("invite %x: %s, uses %d", i.Key[:6], i.Role(), i.Uses)}
	if i.Ephemeral {
		e.Detail += ", ephemeral"
	}
	return e
}

// ruleEvents describes the change of the write rule for prefix.
func (a *Access) ruleEvents(after *Access, prefix string) (events []AccessEvent) {
	detail := fmt.Sprintf("prefix %q", prefix)
	if topic, ok := RuledTopic(prefix); ok {
		detail = "topic " + topic
	}
	if !after.entries[writePrefix+prefix].Live() {
		return []AccessEvent{{Action: "open-write", Detail: detail}}
	}
	note := func(action string, owners, except []ID) {
		for _, owner := range owners {
			if !slices.Contains(except, owner) {
				events = append(events, AccessEvent{Action: action, Member: owner, Name: a.nameOf[owner].name, Detail: detail})
			}
		}
	}
	note("allow-write", after.ruled(prefix), a.ruled(prefix))
	note("deny-write", a.ruled(prefix), after.ruled(prefix))
	return events
}
