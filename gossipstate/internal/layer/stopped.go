package layer

import (
	"cmp"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// Stopped returns the error of a call to a layer whose Run has ended. If the replica has failed, it names the cause.
func Stopped(r *replica.Replica) error { return cmp.Or(r.Err(), replica.ErrStopped) }
