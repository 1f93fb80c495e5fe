package config

import (
	"testing"
)

func TestConnectionLimitsFitTheFileLimit(t *testing.T) {
	t.Parallel()
	for _, files := range []int{minFiles, 200, 256, 1024, 10_000, 30_159} {
		cfg, err := Parse(nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		if !cfg.fitFileLimit(files) {
			t.Errorf("%d files: nothing lowered", files)
		}
		if cfg.filesNeeded() > files || cfg.filesNeeded()-reservedFiles < (files-reservedFiles)*3/4 {
			t.Errorf("%d files: %d connections on each port", files, cfg.TCP.MaxConnections)
		}
		if cfg.TCP.MaxConnectionsPerAddress < 1 || cfg.TCP.MaxConnectionsPerAddress > cfg.TCP.MaxConnections/4 {
			t.Errorf("%d files: %d from one address", files, cfg.TCP.MaxConnectionsPerAddress)
		}
		if cfg.fitFileLimit(files) {
			t.Errorf("%d files: lowered twice", files)
		}
	}
	if cfg, err := Parse(nil, nil); err != nil || cfg.fitFileLimit(1<<20) {
		t.Error("lowered without need", err)
	}
}
