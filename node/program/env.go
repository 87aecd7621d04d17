// This file holds the environment of programs.

package program

import (
	"os"
	"slices"
	"strings"
)

// envRunID is unique to a run, and marks its descendants.
const envRunID = "P2PNODE_RUN_ID"

// inheritedEnv returns the caller's variables that every program gets. Others may hold a node's secrets.
func inheritedEnv() (env []string) {
	for _, name := range []string{"PATH", "HOME", "USER", "LANG", "TZ", "TMPDIR"} {
		if value, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+value)
		}
	}
	return env
}

// EventEnv returns the variables that tell every program why it runs: the kind of event, its name and ID, and the peer that caused it.
func EventEnv(kind, name, id, from string) []string {
	return []string{"P2PNODE_EVENT=" + kind, "P2PNODE_NAME=" + name, "P2PNODE_ID=" + id, "P2PNODE_FROM=" + from}
}

// StateEnv returns the variables for a change of a key, such as "put" or "del".
func StateEnv(change, key, version, owner string) []string {
	return append(EventEnv("state", key, version, owner),
		"P2PNODE_CHANGE="+change, "P2PNODE_KEY="+key, "P2PNODE_VERSION="+version, "P2PNODE_OWNER="+owner)
}

// MemberEnv returns the variables for a change of a member's status.
func MemberEnv(id, name, status, previous string) []string {
	name = strings.ReplaceAll(name, "\x00", "") // it comes from a peer, and must not keep the program from starting
	return append(EventEnv("member", status, id, id), "P2PNODE_MEMBER="+name, "P2PNODE_STATUS="+status, "P2PNODE_PREVIOUS="+previous)
}

// ItemEnv returns the variables for an item of a job's list: its text, its line number and the job's payload.
func ItemEnv(item, line, payload string) []string {
	return []string{"P2PNODE_ITEM=" + item, "P2PNODE_LINE=" + line, "P2PNODE_PAYLOAD=" + payload}
}

// Variables returns the names of the variables that this package defines, sorted.
func Variables() []string {
	names := []string{envRunID}
	for _, v := range slices.Concat(StateEnv("", "", "", ""), MemberEnv("", "", "", ""), ItemEnv("", "", "")) {
		name, _, _ := strings.Cut(v, "=")
		names = append(names, name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
