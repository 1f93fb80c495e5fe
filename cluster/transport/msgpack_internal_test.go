package transport

import (
	"bufio"
	"strings"
	"testing"
	"testing/iotest"
)

// TestPeekTokenSize has an example of each MessagePack type. A wrong size would stall or break a Raft connection.
func TestPeekTokenSize(t *testing.T) {
	for header, want := range map[string]int64{
		"\x00": 1, "\x7f": 1, "\xe0": 1, "\xff": 1, // fixint
		"\xc0": 1, "\xc1": 1, "\xc2": 1, "\xc3": 1, // nil, unused, bool
		"\x80": 1, "\x8f": 1, "\xde": 3, "\xdf": 5, // map
		"\x90": 1, "\x9f": 1, "\xdc": 3, "\xdd": 5, // array
		"\xa0": 1, "\xbf": 32, "\xd9\xff": 257, "\xda\x01\x02": 261, "\xdb\xff\xff\xff\xff": 1<<32 + 4, // str
		"\xc4\x00": 2, "\xc5\x01\x02": 261, "\xc6\x00\x01\x00\x00": 65541, // bin
		"\xc7\x0c": 15, "\xc8\x01\x02": 262, "\xc9\x00\x00\x00\x03": 9, // ext
		"\xd4": 3, "\xd5": 4, "\xd6": 6, "\xd7": 10, "\xd8": 18, // fixext
		"\xca": 5, "\xcb": 9, // float
		"\xcc": 2, "\xcd": 3, "\xce": 5, "\xcf": 9, // uint
		"\xd0": 2, "\xd1": 3, "\xd2": 5, "\xd3": 9, // int
	} {
		got, err := peekTokenSize(bufio.NewReader(iotest.OneByteReader(strings.NewReader(header))))
		if err != nil || got != want {
			t.Errorf("%q: got %d, %v, want %d", header, got, err, want)
		}
	}
}
