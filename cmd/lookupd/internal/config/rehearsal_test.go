package config

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lookupd/lookupd/internal/netstack"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
	"github.com/lookupd/lookupd/store/datadir"
)

const secretToken = "a-token-that-nobody-may-see"

// rehearsed is the Rehearsal of a peer that has a data directory, a program and a -config file of its own.
type rehearsed struct {
	*Rehearsal
	t                  *testing.T
	dir, file, program string
	data               *datadir.Dir
}

func newRehearsed(t *testing.T) *rehearsed {
	t.Helper()
	dir := t.TempDir()
	r := &rehearsed{t: t, dir: dir, file: dir + "/lookupd.toml", program: dir + "/lookupd"}
	must(t, os.WriteFile(r.program, nil, 0o700))
	return r
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (r *rehearsed) write(text string) *rehearsed {
	secretstest.Replace(r.t, r.file, []byte(text))
	return r
}

func (r *rehearsed) start(environ ...string) *rehearsed {
	r.t.Helper()
	cfg, err := Parse([]string{"-config=" + r.file, "-data-path=" + r.dir + "/data"}, environ)
	must(r.t, err)
	r.data, err = datadir.Open(cfg.DataPath)
	must(r.t, err)
	r.t.Cleanup(func() { must(r.t, r.data.Close()) })
	r.Rehearsal = NewRehearsal(cfg, netstack.Kernel, r.program)
	return r
}

func (r *rehearsed) poll() { r.Poll(r.t.Context(), r.data) }

// want polls until a change counts, and checks the problem. An empty text means none.
func (r *rehearsed) want(text string) {
	r.t.Helper()
	for range settledReads {
		r.poll()
	}
	got := r.Problem()
	if (got == "") != (text == "") || !strings.Contains(got, text) || strings.Contains(got, secretToken) {
		r.t.Errorf("got the problem %q, want %q", got, text)
	}
}

func TestRehearsalFollowsTheConfigFileAndQuotesNothing(t *testing.T) {
	t.Parallel()
	r := newRehearsed(t).write(`log_level = "info"`).start()
	for text, problem := range map[string]string{
		`log_levl = "warn"`:                        "a key is unknown: did you mean log_level?",
		secretToken + " = 1":                       "a key is unknown",
		"\n" + secretToken + " x":                  "line 2 is not TOML",
		`log_level = "` + secretToken + `"`:        "-log-level is refused",
		`raft_timing = "` + secretToken + `"`:      "-raft-timing is refused",
		`write_token_file = "` + secretToken + `"`: "now names an unusable file for -write-token-file",
		`peer_address = "0.0.0.0:4162"`:            "-peer-address is refused",
		`http_address = "192.0.2.1:4161"`:          "-http-address cannot be opened",
		`data_path = "~/overridden/by/its/flag"`:   "",
	} {
		r.write(text).want(problem)
		r.write(`log_level = "warn"`).want("")
	}
	must(t, os.Remove(r.file))
	r.want("cannot be read")
	if files, _ := os.ReadDir(r.dir + "/data"); len(files) != 1 || r.running.LogLevel != "info" { // That is the lock.
		t.Error("the rehearsal had a side effect")
	}
}

func TestRehearsalIgnoresAFileThatIsBeingRewritten(t *testing.T) {
	t.Parallel()
	r := newRehearsed(t).write(`log_level = "info"`).start()
	for _, text := range []string{`log_le`, `log_le`, `log_level = "wa`, `log_level = "warn"`} {
		r.write(text).poll()
		if problem := r.Problem(); problem != "" {
			t.Error(problem)
		}
	}
}

func TestRehearsalFollowsAFileThatOnlyTheNextStartLoads(t *testing.T) {
	t.Parallel()
	r := newRehearsed(t).write("").start()
	r.write(`write_token_file = "` + r.dir + `/token"`).want("-write-token-file")
	secretstest.Replace(t, r.dir+"/token", []byte(secretToken))
	r.want("")
}

func TestRehearsalDoesNotJudgeForAnotherProgram(t *testing.T) {
	t.Parallel()
	r := newRehearsed(t).write("").start()
	r.write("setting_of_the_next_release = true").want("a key is unknown")
	secretstest.Replace(t, r.program, nil)
	r.want("")
}

func TestRehearsalDoesNotJudgeAPipe(t *testing.T) {
	t.Parallel()
	r := newRehearsed(t)
	must(t, syscall.Mkfifo(r.file, 0o600))
	written := make(chan error)
	go func() { written <- os.WriteFile(r.file, []byte(`log_level = "info"`), 0o600) }()
	r.start()
	must(t, <-written)
	r.want("")
	must(t, os.Remove(r.file))
	r.want("")
}

func TestRehearsalExpectsSystemdToProvideANewCredential(t *testing.T) {
	t.Parallel()
	credentials := t.TempDir()
	r := newRehearsed(t).write("").start("CREDENTIALS_DIRECTORY=" + credentials)
	r.write(`write_token_file = "` + filepath.Join(credentials, "token") + `"`).want("")
}
