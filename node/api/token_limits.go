package api

// This file confines a token to the services and locks that it names.

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/node"
)

// TokenLimits names what a token may use, in addition to the keys under its prefix. Such a token has no access to any other data.
type TokenLimits struct {
	Services []string `json:"services,omitempty" maxItems:"64" doc:"services that it may look up and, with the scope write, offer on this node"`
	Locks    []string `json:"locks,omitempty" maxItems:"64" doc:"locks that it may read and, with the scope write, take"`
}

func (l *TokenLimits) validate() *Error {
	if len(l.Services)+len(l.Locks) == 0 {
		return invalid("body.limits", "", "names no service and no lock")
	}
	for _, name := range l.Services {
		if err := service.CheckName("service", name); err != nil {
			return problem(node.CodeValidation, err.Error(), "")
		}
	}
	for _, name := range l.Locks {
		if err := gossipstate.CheckName("lock", name); err != nil {
			return invalidName(err)
		}
	}
	return nil
}

// rightsOf returns the rights of the request that ctx belongs to.
func rightsOf(ctx context.Context) rights { return ctx.Value(rightsKey).(rights) }

// limited reports whether the rights cover only some keys, services or locks.
func (have rights) limited() bool { return have.prefix != "" || have.only != nil }

func (have rights) limits() TokenLimits {
	if have.only == nil {
		return TokenLimits{}
	}
	return *have.only
}

func (have rights) mayUseService(name string) bool {
	return !have.limited() || slices.Contains(have.limits().Services, name)
}

func (have rights) mayUseLock(name string) bool {
	return !have.limited() || slices.Contains(have.limits().Locks, name)
}

// outside returns the error for a request that exceeds the token's limits. asked describes what was requested.
func (have rights) outside(asked string) *Error {
	var allowed []string
	if have.prefix != "" {
		allowed = append(allowed, fmt.Sprintf("the keys under %q", have.prefix))
	}
	for _, name := range have.limits().Services {
		allowed = append(allowed, "the service "+name)
	}
	for _, name := range have.limits().Locks {
		allowed = append(allowed, "the lock "+name)
	}
	return problem(node.CodeTokenScope,
		fmt.Sprintf("%s is limited to %s, but this request is for %s", have.holder, strings.Join(allowed, ", "), asked),
		"stay within those limits, or use another token")
}

// checkService returns an error unless the request of ctx may use the service.
func checkService(ctx context.Context, name string) error {
	if have := rightsOf(ctx); !have.mayUseService(name) {
		return have.outside(fmt.Sprintf("the service %q", clip(name)))
	}
	return nil
}

// checkLock returns an error unless the request of ctx may use the lock.
func checkLock(ctx context.Context, name string) error {
	if have := rightsOf(ctx); !have.mayUseLock(name) {
		return have.outside(fmt.Sprintf("the lock %q", clip(name)))
	}
	return nil
}

// The IDs of sessions are consecutive numbers, so a token could guess those of other applications and end them. A limited token
// therefore sees the IDs encrypted with a key of its own, which never leaves the node. The cipher is a Feistel network.
const sessionRounds = 4

// showSession returns the ID under which the holder of the rights knows a session.
func (have rights) showSession(id uint64) uint64 {
	if !have.limited() {
		return id
	}
	left, right := uint32(id>>32), uint32(id)
	for round := range sessionRounds {
		left, right = right, left^have.sessionRound(round, right)
	}
	return uint64(left)<<32 | uint64(right)
}

// realSession is the inverse of showSession.
func (have rights) realSession(shown uint64) uint64 {
	if !have.limited() {
		return shown
	}
	left, right := uint32(shown>>32), uint32(shown)
	for round := sessionRounds - 1; round >= 0; round-- {
		left, right = right^have.sessionRound(round, left), left
	}
	return uint64(left)<<32 | uint64(right)
}

func (have rights) sessionRound(round int, half uint32) uint32 {
	mac := hmac.New(sha256.New, []byte(have.sessionKey))
	mac.Write(binary.BigEndian.AppendUint32([]byte{byte(round)}, half))
	return binary.BigEndian.Uint32(mac.Sum(nil))
}
