package httpapi_test

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
)

// unpack returns the files of a bundle, by name without the folder.
func unpack(t *testing.T, body string) map[string]string {
	t.Helper()
	zipped, err := gzip.NewReader(strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for archive := tar.NewReader(zipped); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(archive)
		if err != nil || header.Mode != 0o600 {
			t.Fatal(err, header)
		}
		files[strings.TrimPrefix(header.Name, "lookupd-a/")] = string(content)
	}
}

func TestBundleContainsAllParts(t *testing.T) {
	t.Parallel()
	process := newFakeProcess()
	n := newFakeCluster(t, "a").peers[0]
	p := serve(t, n, withProcess(process), func(c *httpapi.Config) {
		c.Tokens.Admin = fixedTokens(goodToken)
		c.Metrics = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, "lookupd_topics 1\n")
		})
	})
	n.status = healthy(p.addr)
	n.status.Peers[0].Unverified = []api.UnverifiedClient{{Producer: "n:4150", Reason: "timeout"}}
	process.say("what happened")
	a := p.do("GET /v1/bundle", "Authorization: Bearer "+goodToken)
	if a.status != 200 || a.header.Get("Content-Type") != "application/gzip" {
		t.Fatalf("%d %v", a.status, a.header)
	}
	files := unpack(t, a.body)
	for name, want := range map[string]string{
		"status.json": `"sentence": "Healthy."`, "check.json": `"findings"`, "autopilot.json": `"settings"`,
		"config.json": `"/etc/lookupd/token"`,
		"metrics.txt": "lookupd_topics 1", "goroutines.txt": "goroutine profile: total", "heap.pprof": "\x1f\x8b",
		"log.txt": "what happened\n",
	} {
		if !contains(files[name], want) {
			t.Errorf("%s lacks %q: %.200q", name, want, files[name])
		}
	}
	if !contains(files["status.json"], `"reason": "timeout"`) {
		t.Errorf("the status lacks what admins may see: %s", files["status.json"])
	}
	for name, content := range files {
		if contains(content, goodToken) {
			t.Errorf("%s holds the token", name)
		}
	}
	if len(files) != 8 {
		t.Errorf("%d files", len(files))
	}
}

func TestBundleListsFailedParts(t *testing.T) {
	t.Parallel()
	n := newFakeCluster(t, "a").peers[0]
	n.fail = errors.New("out of order")
	files := unpack(t, serve(t, n, withProcess(newFakeProcess())).do("GET /v1/bundle").body)
	if !contains(files["errors.txt"], "status.json: out of order") || files["config.json"] == "" {
		t.Errorf("%q", files)
	}
}
