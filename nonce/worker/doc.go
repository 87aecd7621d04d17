// Package worker executes the jobs of package nonce. It reads the network's job keys through a State, leases cells, scans them on a few
// threads, and publishes its leases, finished cells and results as this node's own keys. It is independent of how the state is
// replicated.
//
//	State -- Watch: all owners' keys --> loop -- Put: this node's keys --> State
//	                                     |  ^
//	                               cells |  | cells done, results
//	                                     v  |
//	                                   scanner: threads that each scan slices of at most 5 ms
//
// One goroutine, the loop, owns the board and all published state. Scanning never waits for a Put. Failed writes are kept and retried,
// results first, so a slow or failing State delays the information that other nodes get but loses nothing.
//
// A cell is done once all its nonces have been tried. The done cell, the updated lease and any result in the cell are written in one
// Put. A worker that dies has therefore recorded a cell completely or not at all, and other workers rescan the cells that it left
// unfinished. Every nonce is tried at least once.
package worker
