package members

// This file holds the periodic review, which keeps this node's announcements and its record of missing members up to date.

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// A review reads all members, so the pause between two grows with their number. All are guesses.
const (
	minReviewPause  = 5 * time.Second
	maxReviewPause  = time.Minute
	pausePerMember  = 100 * time.Millisecond
	announceBurst   = 4 // changes of one announcement that are published at once
	announceSpacing = time.Minute
)

func newAnnounceRate() *rate.Limiter {
	return rate.NewLimiter(rate.Every(announceSpacing), announceBurst)
}

// keepReviewing runs until ctx ends.
func (o *Monitor) keepReviewing(ctx context.Context) error {
	o.failingRate, o.absentRate, o.outerIPRate = newAnnounceRate(), newAnnounceRate(), newAnnounceRate()
	failing := debouncer{}
	for pause := minReviewPause; wait.Sleep(ctx, pause); {
		if o.Replica.IsReader() {
			continue
		}
		r, err := o.Diagnose(ctx)
		if err == nil {
			pause = min(max(minReviewPause, time.Duration(len(r.Members))*pausePerMember), maxReviewPause)
			err = o.review(ctx, r.Members, failing.update(r.Checks, time.Now()))
		}
		if feature.IgnoreShutdown(err) != nil {
			o.Log.Debug("cannot review the health of this node and the missing members; will retry", "error", err)
		}
	}
	return nil
}

func (o *Monitor) review(ctx context.Context, members []replica.Member, failing []string) error {
	i := slices.IndexFunc(members, func(m replica.Member) bool { return m.Self })
	if i < 0 || members[i].Status == "left" {
		return nil
	}
	return errors.Join(o.announceFailing(ctx, members[i], failing), o.announceOuterIP(ctx, members[i].ID),
		o.recordMissing(members), o.announceMissing(ctx, members))
}
