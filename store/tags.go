package store

import "go.etcd.io/bbolt"

// tagCache records, for one write transaction, which tags of the peers table have no rows. Most of the rows that a
// command looks for there are exceptions, such as drains, repairs and opt-outs, so this saves about half of its
// searches. A nil cache excludes nothing.
type tagCache [256]tagState

type tagState uint8

const (
	tagUnknown tagState = iota
	tagEmpty
	tagUsed // The tag has rows, or has had some in this transaction.
)

// excludes reports whether it is certain that no key in b, the bucket of t, begins with prefix.
func (c *tagCache) excludes(b *bbolt.Bucket, t table, prefix []byte) bool {
	if c == nil || t != peersTable || len(prefix) == 0 {
		return false
	}
	tag := prefix[0]
	if c[tag] == tagUnknown {
		c[tag] = tagEmpty
		if first, _ := b.Cursor().Seek(prefix[:1]); first != nil && first[0] == tag {
			c[tag] = tagUsed
		}
	}
	return c[tag] == tagEmpty
}

// add must be called for each row that is written.
func (c *tagCache) add(t table, key []byte) {
	if t == peersTable {
		c[key[0]] = tagUsed
	}
}
