// Package service is the pure core of service discovery. A node offers an instance of a service by writing a [Record] to an owned key.
// Every node joins the records with the status and addresses of their owners into a [Catalog].
//
// Package live runs it on a replica. The section "Services" of PROTOCOL.md specifies the keys.
package service
