/**
 * Renewals: a new expiry for a large value that is not a tree. In place of the value, the record
 * has its digest and its *base version*, that of the key's last whole record on this node. The
 * renewed item keeps both in its header, for later renewals, for the disk tier and for compaction.
 *
 * Unlike an edit, a renewal does not need the one before it. It applies to any version from its
 * base on that has the same value, and the result is that of merging the whole value. So only the
 * newest renewal of a base matters, and their order does not.
 */
import { pageBytes } from "../base/layout";
import { chargeBudget } from "../base/workBudget";
import { mixBytes, mixWords } from "./fingerprint";
import { isRenewed, itemInlineAt, itemKind, renewedDigest } from "./item";
import { copyValue, isPaged, valueLength } from "./itemStatus";
import { digestOf, isCollection } from "./packed";
import { PAGE_LIST_HEADER } from "./pages";
import { headDigest, isTree } from "./treeNode";

/** A shorter value is recorded whole, which costs little more and keeps its header short. */
export const RENEWAL_MIN_BYTES: u32 = 256;

/** Half a digest is enough, because it only tells values of the same version apart. */
@inline
export function recordedDigest(digest: u64): u32 {
  return u32(digest ^ (digest >> 32));
}

/** The digest of the value at `at`. That of a collection is the same as its tree's. */
export function digestOfValue(kind: u32, at: u32, length: u32): u32 {
  if (isCollection(kind)) return recordedDigest(digestOf(kind, at, length));
  return recordedDigest(mixBytes(length, at, length));
}

/** The digest of an item that is not a stub. A collection in pages is copied to `scratchAt`. */
export function digestOfItem(item: u32, scratchAt: u32): u32 {
  if (isRenewed(item)) return renewedDigest(item);
  if (isTree(item)) return recordedDigest(headDigest(item));
  const length = valueLength(item);
  chargeBudget(length >> 10);
  if (!isPaged(item)) return digestOfValue(itemKind(item), itemInlineAt(item), length);
  if (!isCollection(itemKind(item))) return digestOfPages(itemInlineAt(item), length);
  copyValue(scratchAt, item, length);
  return digestOfValue(itemKind(item), scratchAt, length);
}

/** Equals `digestOfValue`, whatever the size of a page. */
function digestOfPages(listAt: u32, length: u32): u32 {
  let sum = u64(length);
  let page = listAt + PAGE_LIST_HEADER;
  for (; length > pageBytes; length -= pageBytes) {
    sum = mixWords(sum, load<u32>(page), pageBytes);
    page += 4;
  }
  return recordedDigest(mixBytes(sum, load<u32>(page), length));
}
