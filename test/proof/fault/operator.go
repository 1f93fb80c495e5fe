package fault

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// Operator is the client number of what operators did, apart from a load's.
const Operator = 900

// operateTimeout bounds one call of lookupctl, which gives a change 25 s.
const operateTimeout = 40 * time.Second

// needsRecorder is for what the judges are to judge.
func needsRecorder(t *Target) string {
	if t.Recorder == nil {
		return "a recorder"
	}
	return needsLookupctl(t)
}

func needsLookupctl(t *Target) string {
	if t.Lookupctl == "" {
		return "lookupctl"
	}
	return needsPeers(3)(t)
}

// adminTokenFile has the token with which lookupctl passes proxies and gateways, where it gets no local token.
func (t *Target) adminTokenFile() string { return filepath.Join(t.Dir, "admin-token") }

func (t *Target) writeAdminToken() error {
	if err := os.MkdirAll(t.Dir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(t.adminTokenFile(), []byte(rand.Text()+"\n"), 0o600)
}

// lookupctl runs lookupctl against a peer's HTTP address, as an operator does,
// and returns what it prints. Also when ctx ends it comes to its end: a change
// that is given up halfway leaves a cluster that nobody knows.
func (t *Target) lookupctl(ctx context.Context, address string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), operateTimeout)
	defer cancel()
	var out, talk bytes.Buffer
	cmd := exec.CommandContext(ctx, t.Lookupctl, append([]string{"-a", address, "--yes"}, args...)...)
	cmd.Stdout, cmd.Stderr = &out, &talk
	cmd.Env = []string{"LOOKUPD_TOKEN_FILE=" + t.adminTokenFile()} // no settings of whoever runs the proof
	if err := cmd.Run(); err != nil {
		return out.String(), fmt.Errorf("lookupctl %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(talk.String()))
	}
	return out.String(), nil
}
