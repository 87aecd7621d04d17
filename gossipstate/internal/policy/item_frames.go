package policy

import "github.com/p2pnode/p2pnode/gossipstate/wire"

// ItemFrames splits a list into frames. The hashes go in the last one, which holds no items if there are many hashes.
func ItemFrames(list wire.SyncItems) (frames []*wire.SyncFrame) {
	const together = wire.MaxFrameItems / 2 * wire.HashBytes // more would not fit beside a full frame of items
	for items := list.Items; ; {
		n := min(len(items), wire.MaxFrameItems)
		f := list
		f.Items, items = items[:n], items[n:]
		f.More = len(items) > 0 || (n > 0 && len(list.Hashes) > together)
		if frames = append(frames, &wire.SyncFrame{Items: &f}); !f.More {
			return frames
		}
		f.Hashes = nil
	}
}
