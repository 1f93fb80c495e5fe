//go:build !linux

package datadir

import "errors"

func writeUnnamed(string) error { return errors.ErrUnsupported }
