// Package usage marks errors that the user fixes by changing the command line. They exit with code 2.
package usage

import (
	"errors"
	"fmt"
)

type usageError struct{ error }

// Errorf formats a usage error.
func Errorf(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// Is reports whether err is or wraps a usage error.
func Is(err error) bool { return errors.As(err, new(usageError)) }
