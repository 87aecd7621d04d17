package live

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/layer/layertest"
	"github.com/p2pnode/p2pnode/gossipstate/service"
)

func TestCheckFollowsRiseAndFallAndRetriesAFirstFailureEarly(t *testing.T) {
	for _, c := range []struct {
		rise, fall      int
		results, listed string // + passes and - fails
	}{
		{0, 0, "+-+---+", "++++--+"},
		{0, 1, "+-+", "+-+"},
		{2, 3, "+--+---+-++", "++++++----+"},
		{2, 3, "-++", "--+"},
	} {
		synctest.Test(t, func(t *testing.T) {
			d, results := db, make(chan error)
			d.Interval, d.Rise, d.Fall = 10*time.Second, c.rise, c.fall
			a := attach(t, layertest.New(t, 1, advertised).Nodes[0], Config{
				AwaitSync: alone, Configured: []service.Definition{d},
				RunCommand: func(context.Context, service.Definition) error { return <-results },
			})
			defer close(results)
			var listed string
			for i, result := range c.results {
				began := time.Now()
				results <- map[rune]error{'-': errors.New("down")}[result]
				if i > 1 {
					require.Equal(t, c.results[i-2:i] == "+-", time.Since(began) <= secondLook)
				}
				time.Sleep(100 * time.Millisecond)
				listed += map[string]string{"db:healthy": "+", "db:failing": "-"}[statuses(a)]
			}
			require.Equal(t, c.listed, listed)
		})
	}
}

func TestCheckThatWarnsLeavesItsInstanceHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, results := db, make(chan error)
		d.Interval, d.WarnAfter, d.Fall = 10*time.Second, 2, 3
		a := attach(t, layertest.New(t, 1, advertised).Nodes[0], Config{
			AwaitSync: alone, Configured: []service.Definition{d},
			RunCommand: func(context.Context, service.Definition) error { return <-results },
		})
		defer close(results)
		var listed string
		for _, result := range "+!+---!" { // ! is a warning
			results <- map[rune]error{'-': errors.New("down"), '!': service.Warning{Cause: errors.New("busy")}}[result]
			time.Sleep(100 * time.Millisecond)
			e, err := a.Own(t.Context(), "db")
			require.NoError(t, err)
			listed += map[string]string{"db:healthy false": "+", "db:healthy true": "!", "db:failing false": "-"}[fmt.Sprint(statuses(a), " ", e.Warning)]
		}
		require.Equal(t, "+!++!-!", listed)
	})
}

func TestTTLCheckFollowsItsRenewals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, a := t.Context(), attach(t, layertest.New(t, 1, advertised).Nodes[0], Config{AwaitSync: alone})
		<-a.Synced()
		require.ErrorIs(t, a.Renew(ctx, "worker", nil), ErrNotRegistered)
		require.NoError(t, a.Register(ctx, worker))
		require.Equal(t, "worker:pending", statuses(a))
		require.NoError(t, a.Renew(ctx, "worker", errors.New("busy")))
		require.Equal(t, "worker:failing", statuses(a))
		require.NoError(t, a.Renew(ctx, "worker", nil))
		before, _ := a.topic.Digest(ctx)
		for range 2 {
			require.NoError(t, a.Renew(ctx, "worker", nil))
			time.Sleep(worker.CheckTTL - time.Second)
			require.Equal(t, "worker:healthy", statuses(a))
		}
		after, _ := a.topic.Digest(ctx)
		require.Equal(t, before, after, "a renewal writes nothing")
		require.NoError(t, a.Register(ctx, worker))
		time.Sleep(2 * time.Second)
		require.Equal(t, "worker:failing", statuses(a), "a registration is no renewal")

		require.NoError(t, a.Register(ctx, web))
		require.ErrorIs(t, a.Renew(ctx, "web", nil), ErrNoTTL)
	})
}

func TestOnlyTheOwnerReadsTheSecretsOfACheck(t *testing.T) {
	var sealers [2]sealer
	for i := range sealers {
		key, _, err := crypto.GenerateEd25519Key(nil)
		require.NoError(t, err)
		sealers[i], err = newSealer(key)
		require.NoError(t, err)
	}
	own, other, public := sealers[0], sealers[1], web
	public.CheckHTTP = "https://host.invalid/a@b"
	require.Empty(t, own.registered(service.Record{}, public.WithDefaults()).Sealed)

	d := public.WithDefaults()
	d.CheckHTTP, d.CheckHeaders = "https://u:secret@host.invalid/a@b?token=secret", map[string]string{"X-Key": "secret"}
	d.CheckServerName, d.CheckCAFile = "secret.invalid", "/secret.pem"
	value := own.registered(service.Record{}, d).Encode()
	record, err := service.Decode("web", value)
	require.NoError(t, err)
	require.NotContains(t, string(value)+string(record.Sealed), "secret")
	require.Equal(t, d, own.definition(record))
	require.Equal(t, public.WithDefaults(), other.definition(record))
	require.True(t, record.Equal(own.registered(record, d)))

	d.Checks = map[string]service.Definition{"second": d}
	value = own.registered(record, d).Encode()
	record, err = service.Decode("web", value)
	require.NoError(t, err)
	require.NotContains(t, string(value), "secret")
	require.Equal(t, d, own.definition(record))
	require.True(t, record.Equal(own.registered(record, d)))
}

func TestSeveralChecksSurviveRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, c, d := t.Context(), layertest.New(t, 3, advertised), worker
		n := c.Nodes[0]
		a, b := attach(t, n, Config{}), attach(t, c.Nodes[1], Config{})
		d.Checks = map[string]service.Definition{"seal": {CheckTTL: time.Hour}}
		<-a.Synced()
		c.Nodes[2].Stop()
		require.NoError(t, a.Register(ctx, d))
		require.NoError(t, a.Renew(ctx, "worker", nil))
		require.NoError(t, a.RenewCheck(ctx, "worker", "seal", errors.New("sealed")))
		awaitStatuses(t, b, "worker:failing")
		restart := func(newDisk bool) {
			require.NoError(t, n.Leave(ctx))
			n.Stop()
			n.Restart(newDisk)
			a = attach(t, n, Config{})
			<-a.Synced()
			require.NoError(t, a.RenewCheck(ctx, "worker", "seal", nil))
		}

		restart(true)
		awaitStatuses(t, b, "worker:pending")
		require.NoError(t, a.Renew(ctx, "worker", nil))
		require.NoError(t, a.RenewCheck(ctx, "worker", "seal", errors.New("sealed")))
		awaitStatuses(t, b, "worker:failing")

		require.NoError(t, a.AnnounceRestart(ctx))
		restart(false)
		awaitStatuses(t, b, "worker:healthy") // the other check has kept its status
	})
}

func TestCommandThatIgnoresItsContextFailsTheCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results := make(chan error)
		defer close(results)
		a := attach(t, layertest.New(t, 1, advertised).Nodes[0], Config{
			AwaitSync: alone, Configured: []service.Definition{db},
			RunCommand: func(context.Context, service.Definition) error { return <-results },
		})
		results <- nil
		time.Sleep(100 * time.Millisecond)
		require.Equal(t, "db:healthy", statuses(a))
		time.Sleep(time.Minute)
		require.Equal(t, "db:failing", statuses(a))
	})
}
