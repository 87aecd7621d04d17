// This file works around a leak of contexts in gossipsub.

package p2phost

import (
	"context"
	"time"
)

// derivedContextLife is how long a pubsubContext keeps a context that was derived from it. Dials and validations end sooner. Guess.
const derivedContextLife = 2 * time.Minute

// pubsubContext is the context that is given to gossipsub. It ends with its parent, but cancels only the contexts that were derived from
// it within derivedContextLife, and forgets the others.
//
// Up to at least v0.20, pubsub derives a context for each outbound stream and never cancels it, so an ordinary parent would grow with
// every peer that ever connects. Those streams also end when pubsub closes their queues.
type pubsubContext struct{ context.Context }

// Value implements context.Context. It hides the parent, in which package context would otherwise register a derived context.
func (pubsubContext) Value(any) any { return nil }

// AfterFunc is how package context then registers the function that cancels a derived context.
func (c pubsubContext) AfterFunc(cancel func()) (stop func() bool) {
	unregister := context.AfterFunc(c.Context, cancel)
	expiry := time.AfterFunc(derivedContextLife, func() { unregister() })
	return func() bool {
		expiry.Stop()
		return unregister()
	}
}
