package reconcile

import (
	"cmp"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Difference lists what to send to the other side and what to request from it.
type Difference struct {
	Send []wire.Want // owners for which this side is newer, with the other side's version
	Ask  []wire.Want // owners for which the other side is newer, with this side's version
}

// Compare returns what each side lacks, given two lists of items that are sorted by owner and have no duplicates. Items are ordered like
// digests, by (generation, version, root). A fork at the same generation and version needs a snapshot, so its want has version 0.
func Compare(ours, theirs []wire.Item) Difference {
	var d Difference
	for len(ours) > 0 || len(theirs) > 0 {
		switch {
		case len(theirs) == 0 || len(ours) > 0 && ours[0].Owner.Compare(theirs[0].Owner) < 0:
			d.Send = append(d.Send, wire.Want{Owner: ours[0].Owner})
			ours = ours[1:]
		case len(ours) == 0 || theirs[0].Owner.Compare(ours[0].Owner) < 0:
			d.Ask = append(d.Ask, wire.Want{Owner: theirs[0].Owner})
			theirs = theirs[1:]
		default:
			d.both(&ours[0], &theirs[0])
			ours, theirs = ours[1:], theirs[1:]
		}
	}
	return d
}

func (d *Difference) both(ours, theirs *wire.Item) {
	switch c := compareItems(ours, theirs); {
	case c > 0:
		d.Send = append(d.Send, holding(theirs, ours))
	case c < 0:
		d.Ask = append(d.Ask, holding(ours, theirs))
	}
}

// holding returns the request of a replica that holds has and needs next.
func holding(has, next *wire.Item) wire.Want {
	w := wire.Want{Owner: has.Owner, Generation: has.Generation, Version: has.Version}
	if has.Generation == next.Generation && has.Version == next.Version {
		w.Version = 0
	}
	return w
}

func compareItems(a, b *wire.Item) int {
	return cmp.Or(
		cmp.Compare(a.Generation, b.Generation),
		cmp.Compare(a.Version, b.Version),
		wire.ID(a.Root).Compare(wire.ID(b.Root)),
	)
}
