package main

import (
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
)

func TestDevRejectsInvalidSizes(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"--peers 0": "--peers 0: want 1 to 9", "--peers 10": "--peers 10: want 1 to 9",
		"--nsqd -1": "--nsqd -1: want 0 to 9", "--nsqd 10": "--nsqd 10: want 0 to 9",
		"--load -1": "--load -1: want 0 to 500", "up --load 501": "--load 501: want 0 to 500",
		"--messages --nsqd 0": "--messages needs an nsqd",
	} {
		code, _, stderr := call(t, nil, append([]string{"dev", "--dir", t.TempDir()}, strings.Fields(args)...)...)
		if code != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d: %s", args, code, stderr)
		}
	}
}

// TestDevFailsWithoutRequestedNSQD: who asks for nsqds is told that there is no nsqd.
func TestDevFailsWithoutRequestedNSQD(t *testing.T) {
	path := t.TempDir()
	if err := testutil.WriteProgram(path+"/lookupd", []byte("#!/bin/sh\n")); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", path)
	code, _, stderr := call(t, nil, "dev", "--dir", t.TempDir(), "--nsqd", "2")
	if code != exitFailed || !strings.Contains(stderr, "nsqd is not on PATH, which --nsqd 2 requires") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
	code, _, stderr = call(t, nil, "dev", "--dir", t.TempDir(), "--messages")
	if code != exitFailed || !strings.Contains(stderr, "--messages needs nsqd and nsq_tail on PATH") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}
