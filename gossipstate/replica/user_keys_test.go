package replica

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestUserKeysLeaveOutTheBookkeeping(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t).start()
		for _, key := range []string{"color", "work/job", "workers", "~/.p2pnode/service/web", "~/mine"} {
			n.set(t, key, "1")
		}
		listed := func(r *Reader, o ListOptions) (keys []string) {
			values, err := r.List(t.Context(), o)
			require.NoError(t, err)
			for _, v := range values {
				keys = append(keys, v.Key)
			}
			return keys
		}
		topic := n.topic(t)
		user := topic.UserKeys()
		require.Len(t, listed(&topic.Reader, ListOptions{}), 5)
		require.Equal(t, []string{"color", "workers", "~/mine"}, listed(user, ListOptions{}))
		require.Equal(t, []string{"color", "workers"}, listed(user, ListOptions{Limit: 2}))
		require.Equal(t, []string{"work/job"}, listed(user, ListOptions{Prefix: "work/"}))

		var watched []string
		for event, err := range user.Watch(t.Context(), "") {
			require.NoError(t, err)
			if event.Kind == Synced {
				n.set(t, "work/later", "1")
				n.set(t, "last", "1")
			} else if watched = append(watched, event.New.Key); event.New.Key == "last" {
				break
			}
		}
		require.Equal(t, []string{"color", "workers", "~/mine", "last"}, watched)
	})
}
