//go:build !linux

package lab

import (
	"errors"
	"os"
)

func openTAP(string) (*os.File, error) { return nil, errors.ErrUnsupported }
