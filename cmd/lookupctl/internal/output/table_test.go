package output

import (
	"errors"
	"syscall"
	"testing"
)

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestFlushReportsWriteError(t *testing.T) {
	t.Parallel()
	for _, format := range Formats {
		p := &Printer{Streams: Streams{Out: fullDisk{}}, Format: format}
		must(t, p.Table(1, &Table{columns: []string{"A"}, Rows: [][]any{{1}}}))
		if err := p.Flush(); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("%s: got %v", format, err)
		}
	}
}
