// Package store persists the replicated state: every owner's signed digest and entries on every topic, notes on which owners were
// forgotten or have equivocated ([Note]), and this node's generation. It uses a bbolt file, which one process at a time may
// open, and a redo log beside it.
//
//	meta                 "format"      u32  1; 4 while the store has a log; 2 and 3 are only read
//	                     "log"         ID of the latest log, 16 bytes | u64 number of its last applied record
//	                     "marks"       ignored; written by releases 0.3 to 0.7
//	                     "local/<name>"  see [Store.SetLocal]
//	                     "generation"  u64  the last one issued
//	                     "new"         owner: this node's identity, until its first commit
//	topic/<name> crc32c  owner         last life (i64 unix ms, 0 unknown) | u16 length, digest bytes | signature |
//	                                   first seen (i64 unix ms, left out when unknown)
//	                     owner | key   entry, encoded as inside an Update
//
//	quarantine crc32c    owner         generation u64 | version u64 | beat u32 | since (i64 unix ms): an owner that was forgotten
//	proof/<name> crc32c  owner         two of u16 length, digest bytes | signature: proof of equivocation
//
// Integers are big-endian. Each key has its own record, so changing a key rewrites only that record and its owner's digest. Every record
// ends in a CRC-32C over its bucket, key and contents, because bbolt checksums only its two header pages.
//
// # The redo log
//
// A bbolt transaction syncs twice, and rewrites whole pages with whatever else they hold. A commit therefore only adds a record to the
// file <path>.redo and syncs that. A checkpoint applies the records in one transaction when the log has reached 1 MiB or 1,024 changed
// records, or deletes 1 MiB, or has 64 KiB after five minutes, before a read, and for a commit that is large or that the log fails to
// take. [Store.Close] applies and removes the log; after a crash, [Open] does. A file that is mostly empty after a checkpoint is replaced by
// a compact copy.
//
// Open also applies <path>.log, which release 0.4 leaves after a crash. A log that is deleted or truncated while the store is
// open is replaced: see [Store.RepairLog].
//
// # Guarantees
//
// A [Store.Commit] that returned nil survives a crash of the process and, if the disk honours fsync, of the machine. Any other commit is
// applied completely or not at all. Damage is detected and reported. [Open] checks every page of the file before bbolt maps it,
// because bbolt trusts the pages and a bad one causes a fault that no caller can catch. It renames a damaged file, and keeps the newest
// three such files. A record with a bad checksum is listed in [Copy.Damaged]. A log that is missing, truncated, damaged or that of
// another store is reported, and only the records before the defect are applied. A generation is never issued twice, even if the log or
// one of the header pages is lost.
//
// # Limitations
//
// The caller must verify the signature, root and entries of a copy before trusting it. The store cannot detect that its files were
// replaced by older ones. Damage to the last record of a log looks like a commit that a crash interrupted. Checksums detect accidents,
// not an attacker who can write to the file.
//
// # Operation
//
// Do not back up the file by copying it: a copy made while it is open is damaged. Use an export instead, which any reader can verify
// ('p2pnode state export', [replica.Replica.Export]). A damaged file loses only the data that no peer and no export has. A node that
// starts without its file, or with an older one, recovers its own state from its peers and signs with a larger generation, so that it
// never contradicts itself. Renamed damaged files may be deleted at any time. If the disk is full, a commit fails with syscall.ENOSPC
// and has no visible effect; the store works again once space is available.
//
// [replica.Replica.Export]: https://pkg.go.dev/github.com/p2pnode/p2pnode/gossipstate/replica#Replica.Export
package store
