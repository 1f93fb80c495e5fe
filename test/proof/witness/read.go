package witness

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

// ReadApplied calls fn for each note of Applied in a directory, file by file, in
// the order of writing.
func ReadApplied(dir string, fn func(file string, e Entry) error) error {
	return read(dir, appliedPrefix, fn)
}

// ReadAnswered calls fn for each note of Answered in a directory.
func ReadAnswered(dir string, fn func(Answer) error) error {
	return read(dir, answeredPrefix, func(_ string, a Answer) error { return fn(a) })
}

// CountAwaited returns how many notes of Awaited a directory has.
func CountAwaited(dir string) (notes int, err error) {
	err = read(dir, awaitedPrefix, func(string, uint64) error { notes++; return nil })
	return notes, err
}

// read leaves out the last note of a file if a kill has cut it short.
func read[Note any](dir, prefix string, fn func(file string, n Note) error) error {
	paths, err := filepath.Glob(filepath.Join(dir, prefix+"-*"))
	if err != nil {
		return err
	}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		for line := range bytes.Lines(text) {
			if !bytes.HasSuffix(line, []byte("\n")) {
				break
			}
			var n Note
			if err := json.Unmarshal(line, &n); err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
			if err := fn(path, n); err != nil {
				return err
			}
		}
	}
	return nil
}
