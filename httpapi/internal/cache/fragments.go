package cache

import "sync"

// maxFragmentBytes is enough for about 16,000 nsqds.
const maxFragmentBytes = 8 << 20

// Fragments memoizes the encoding of rows that many responses contain. It is keyed by a row's content, so it needs no
// invalidation, and it starts over when it is full. The zero value is ready for concurrent use.
type Fragments struct {
	mu      sync.Mutex
	encoded map[key][]byte
	size    int
}

// Replace replaces each row by its encoding for a network, which the caller must not modify. It keeps no reference to
// the rows. If encode returns nil, it is called again the next time.
func (f *Fragments) Replace(rows [][]byte, network string, encode func(row []byte) []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, row := range rows {
		fragment := f.encoded[key{string(row), network}]
		if fragment == nil {
			if f.encoded == nil || f.size >= maxFragmentBytes {
				f.encoded, f.size = map[key][]byte{}, 0
			}
			k := key{string(row), network}
			fragment = encode(row)
			f.encoded[k], f.size = fragment, f.size+sizeOf(k, fragment)
		}
		rows[i] = fragment
	}
}
