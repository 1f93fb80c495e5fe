package lab_test

import (
	"os"
	"regexp"
	"testing"

	"github.com/lookupd/lookupd/test/lab"
)

func TestLatestReleaseIsTheMakefiles(t *testing.T) {
	makefile, err := os.ReadFile("../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile(`(?m)^RELEASE\s*:=\s*(\S+)`).FindStringSubmatch(string(makefile))
	if match == nil {
		t.Fatal("the Makefile does not set RELEASE")
	}
	if got, want := lab.LatestRelease, match[1]; got != want {
		t.Errorf("lab.LatestRelease is %s, but RELEASE in the Makefile is %s", got, want)
	}
}
