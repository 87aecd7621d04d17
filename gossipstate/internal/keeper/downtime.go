package keeper

// This file measures for how long a node has been running, across restarts.

import (
	"encoding/binary"
	"slices"
	"time"
)

// maxOutages bounds a Downtime. Older outages are merged, which can only delay forgetting.
const maxOutages = 256

type outage struct{ from, to time.Time }

// Downtime lists the periods in which a node was not running, oldest first.
type Downtime []outage

// With returns d with one more outage. It replaces the outages that it overlaps, or that lie ahead because the clock was set back.
func (d Downtime) With(from, to time.Time) Downtime {
	for len(d) > 0 && !d[len(d)-1].to.Before(from) {
		if last := d[len(d)-1]; last.from.Before(from) {
			from = last.from
		}
		d = d[:len(d)-1]
	}
	d = append(slices.Clip(d), outage{from, to})
	if len(d) > maxOutages {
		d[1].from = d[0].from
		d = d[1:]
	}
	return d
}

// Uptime returns for how long the node has been running between since and now.
func (d Downtime) Uptime(since, now time.Time) time.Duration {
	up := now.Sub(since)
	for _, o := range d {
		up -= max(0, o.to.Sub(later(o.from, since)))
	}
	return max(0, up)
}

// OutageAt returns the length of the outage that includes t, or 0 if the node was running then.
func (d Downtime) OutageAt(t time.Time) time.Duration {
	for _, o := range d {
		if o.from.Before(t) && t.Before(o.to) {
			return o.to.Sub(o.from)
		}
	}
	return 0
}

// Encode returns the stored form: the two ends of each outage, in unix ms.
func (d Downtime) Encode() (b []byte) {
	for _, o := range d {
		b = binary.BigEndian.AppendUint64(b, uint64(o.from.UnixMilli()))
		b = binary.BigEndian.AppendUint64(b, uint64(o.to.UnixMilli()))
	}
	return b
}

// ParseDowntime is the opposite of Encode.
func ParseDowntime(b []byte) (d Downtime) {
	at := func(b []byte) time.Time { return time.UnixMilli(int64(binary.BigEndian.Uint64(b))) }
	for ; len(b) >= 16; b = b[16:] {
		d = append(d, outage{at(b), at(b[8:])})
	}
	return d
}
