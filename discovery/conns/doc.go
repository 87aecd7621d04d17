// Package conns owns the connections of a host. It is the only code that dials, protects or closes them. The other packages say which
// peers they want, and for what Reason.
//
// Each host has one table, which all nodes, replicas and followers on it share. For each peer, the table records the reasons for which
// it is held, and the reasons for which each of its connections was opened. These rules follow from it:
//
//   - A peer is protected from the connection manager for as long as any Claim holds it.
//   - On an application's host, only connections that this package has opened are closed. Own lifts that limit.
//   - A decision that depends on who wanted a connection asks Origin. The direction does not tell: a lookup, a hole punch and a
//     redial are all outbound.
//
// The table and the schedule of redials are pure. All functions are safe for concurrent use.
//
// Not a supported API: it may change in any release.
package conns
