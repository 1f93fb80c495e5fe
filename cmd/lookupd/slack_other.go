//go:build !linux

package main

// relaxTimers does nothing, because only Linux has timer slack.
func relaxTimers() {}
