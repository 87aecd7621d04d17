// Package ring places keys on the members of a consistent-hash ring, and decides what each member must copy when the ring changes.
//
// Every member publishes one [Entry]. A [Table] is a function of these entries and of the members' health, so there is no coordinator
// and no token table. Tables with the same [Fingerprint] place every key identically. Placement is weighted rendezvous hashing over
// [Partitions] partitions: a join or a leave moves partitions only to or from that member.
//
// The package is pure. Package live runs it on a replica, and section 27 of gossipstate/PROTOCOL.md specifies it.
package ring
