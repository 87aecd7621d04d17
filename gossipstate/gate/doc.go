// Package gate decides which peers of a host take part in a network, and keeps all others from its protocols and topics.
//
// [Decide] is the rule. The rest of the package gathers its [Evidence] on each new connection, and enforces its verdict:
//
//	connection --> evidence ------------------------------> Decide --> streams (host.go), pubsub topics (topics.go),
//	               private: access lists, invites, readers             and the connection itself (settle.go)
//	               otherwise: the secret, members, grants
//
// Not a supported API: programs use replica.Gate, replica.NewGate and Gate.Guard, and the rest may change in any release.
package gate
