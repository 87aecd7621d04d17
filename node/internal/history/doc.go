// Package history keeps the changes of a node's keys in files of its own, and derives from them the write that undoes recent changes.
//
// A change holds both the old and the new value. The state of a key at time T is therefore the old value of its first change since
// T, provided that no change since T is missing. Two checks detect missing changes:
//
//   - The frames of a journal are numbered. A frame that was trimmed, damaged or never written leaves a hole in the numbers.
//   - Each frame has a checksum of the topic's state. A start compares the last one with the state that the node has loaded. They
//     differ if a crash has cut off the journal or the store, or if the node has run without recording.
//
// The files are never synced, and no error of theirs reaches the node. docs/internals/storage.md has the format.
package history
