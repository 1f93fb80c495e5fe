package testutil

import (
	"os"
	"syscall"
)

// WriteProgram writes an executable file. It blocks forks meanwhile: a child would inherit
// the open file, and Linux refuses to execute a file that is open for writing.
func WriteProgram(path string, content []byte) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return os.WriteFile(path, content, 0o755)
}
