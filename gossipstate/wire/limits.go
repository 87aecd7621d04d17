package wire

// Limits of one owner in a Domain with Large set. They replace MaxEntries and MaxBytes, except that one encoded Update still has at
// most MaxEntries entries.
const (
	MaxLargeEntries = 262144   // entries of one owner on one topic, tombstones included
	MaxLargeBytes   = 64 << 20 // sum of Entry.Size of one owner on one topic
)

// Limits bounds the state of one owner on one topic.
type Limits struct {
	Entries int // tombstones included
	Bytes   int // sum of Entry.Size
}

// BaseLimits returns the limits that every node accepts: MaxEntries and MaxBytes.
func BaseLimits() Limits { return Limits{MaxEntries, MaxBytes} }

// Limits returns the limits of each owner in d. The topic Members always has the base limits.
func (d Domain) Limits() Limits {
	if d.Large && d.Topic != Members {
		return Limits{MaxLargeEntries, MaxLargeBytes}
	}
	return BaseLimits()
}

// Allow reports whether the state under d is within l.
func (l Limits) Allow(d *Digest) bool {
	return int64(d.Entries) <= int64(l.Entries) && d.Bytes <= uint64(l.Bytes)
}
