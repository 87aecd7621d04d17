// The Merkle tree over an owner's entries (section 7). It is immutable, and hashes are computed on demand and kept, so an update
// hashes only the paths that it changes.

import { sha256 } from '@noble/hashes/sha2.js'
import { concatBytes } from '@noble/hashes/utils.js'

/**
 * @typedef {{ keyHash: Uint8Array, hash: Uint8Array }} Leaf
 * @typedef {{ bit: number, children: Node[], hash?: Uint8Array }} Branch
 * @typedef {Leaf | Branch} Node
 */

/** @type {(hash: Uint8Array, bit: number) => number} */
const bitOf = (hash, bit) => (hash[bit >> 3] >> (7 - (bit & 7))) & 1

/** @type {(bit: number, side: number, child: Node, sibling: Node) => Branch} */
const branch = (bit, side, child, sibling) => ({ bit, children: side ? [sibling, child] : [child, sibling], hash: undefined })

/** @type {(tree: Node | undefined, leaf: Leaf) => Node} the tree with leaf, which replaces a leaf of the same key */
export const insert = (tree, leaf) => {
  if (!tree) return leaf
  let nearest = tree
  while ('bit' in nearest) nearest = nearest.children[bitOf(leaf.keyHash, nearest.bit)]
  let differs = 0
  while (differs < 256 && bitOf(leaf.keyHash, differs) === bitOf(nearest.keyHash, differs)) differs++
  /** @type {(node: Node) => Node} */
  const descend = (node) => {
    if (!('bit' in node) || node.bit > differs) return differs === 256 ? leaf : branch(differs, bitOf(leaf.keyHash, differs), leaf, node)
    const side = bitOf(leaf.keyHash, node.bit)
    return branch(node.bit, side, descend(node.children[side]), node.children[1 - side])
  }
  return descend(tree)
}

/** @type {(tree: Node | undefined, leaf: Leaf) => Node | undefined} the tree without the key of leaf, which must be in it */
export const remove = (tree, leaf) => {
  if (!tree || !('bit' in tree)) return undefined
  const side = bitOf(leaf.keyHash, tree.bit)
  const child = remove(tree.children[side], leaf), sibling = tree.children[1 - side]
  return child ? branch(tree.bit, side, child, sibling) : sibling
}

/** @type {(tree: Node | undefined) => Uint8Array} */
export const root = (tree) => {
  if (!tree) return new Uint8Array(32)
  if (!('bit' in tree)) return tree.hash
  return (tree.hash ??= sha256(concatBytes(Uint8Array.of(1), root(tree.children[0]), root(tree.children[1]))))
}
