// Package keeper decides how a node keeps shared keys beyond the life of their writer: which entries of gone owners it copies into its
// own namespace and when, and when it withdraws such copies. PROTOCOL.md, section 10, gives the rules. The package is pure; the replica
// and the simulator both commit what it returns.
//
// Copying must never change which write wins. A copy therefore names its original, and keepers maintain one invariant for each key: an
// owner that stays holds the latest write, in an entry that beats every entry that reads otherwise.
package keeper
