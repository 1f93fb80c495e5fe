package main

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/store/datadir"
)

// dataPathOf returns the data directory of a running peer that has recorded the address.
func dataPathOf(t *testing.T, address string) string {
	t.Helper()
	data := t.TempDir()
	dir, err := datadir.OpenByName(data)
	must(t, err)
	t.Cleanup(func() { must(t, dir.Close()) })
	must(t, os.Mkdir(filepath.Join(data, "state"), 0o700))
	must(t, os.WriteFile(filepath.Join(data, "state", "http-address"), []byte(address+"\n"), 0o600))
	return data
}

// envOn returns what a command has on a host, if it is given a token but no address.
func envOn(t *testing.T, h host, defaultAddress string) *env {
	t.Helper()
	e := &env{
		out:  &output.Printer{Streams: output.Streams{Err: t.Output()}},
		host: h,
		lookupd: &client.Client{
			Addresses: []string{defaultAddress}, Token: "user", Transport: &http.Transport{}, Timeout: defaultTimeout,
		},
	}
	e.findOwnPeer(t.Context())
	return e
}

func TestServiceGetsWhatNoServerAtTheDefaultAddressWouldServe(t *testing.T) {
	t.Parallel()
	const service, moved, container = "192.0.2.1:4261", "192.0.2.1:4361", "192.0.2.1:4461"
	unit, elsewhere, own := dataPathOf(t, service), dataPathOf(t, moved), dataPathOf(t, container)
	settings := saveFile(t, []byte("#LOOKUPD_DATA_PATH=/a\n LOOKUPD_DATA_PATH = '"+elsewhere+"' \nLOOKUPD_JOIN=a b\n"))
	nothing, stopped := testutil.FreeAddress(t), dataPathOf(t, service)
	must(t, os.Remove(stopped+"/LOCK"))
	dev := peer(t, http.StatusOK, map[string]any{api.PathLivez: ""})
	proxy := peer(t, http.StatusBadGateway, map[string]any{api.PathLivez: ""})
	nsqlookupd := peer(t, http.StatusNotFound, map[string]any{api.PathLivez: api.Error{Message: api.CodeNotFound}})
	for name, test := range map[string]struct {
		host                       host
		atDefault, want, wantNames string
	}{
		"no service":            {host{unitDataPath: t.TempDir()}, nothing, nothing, nothing},
		"stopped":               {host{unitDataPath: stopped}, nothing, nothing, nothing},
		"alone":                 {host{unitDataPath: unit}, nothing, service, service},
		"beside dev":            {host{unitDataPath: unit}, dev, dev, dev},
		"beside a proxy":        {host{unitDataPath: unit}, proxy, proxy, proxy},
		"beside an nsqlookupd":  {host{unitDataPath: unit}, nsqlookupd, service, nsqlookupd},
		"data elsewhere":        {host{unitDataPath: unit, unitSettings: settings}, nothing, moved, moved},
		"postinst beside dev":   {host{dataPath: unit, unitDataPath: unit, unitSettings: settings}, dev, moved, moved},
		"backup beside dev":     {host{dataPath: elsewhere, unitSettings: settings}, dev, moved, moved},
		"container":             {host{dataPath: own, unitDataPath: unit}, nothing, container, container},
		"container beside peer": {host{dataPath: own, unitDataPath: unit}, dev, dev, dev},
	} {
		e := envOn(t, test.host, test.atDefault)
		if got, names := e.lookupd.First(), e.nameReader().First(); got != test.want || names != test.wantNames {
			t.Errorf("%s: uses %s, and %s for names; want %s and %s", name, got, names, test.want, test.wantNames)
		}
	}
}

func TestChangeBesideAnNSQLookupdNamesItsServer(t *testing.T) {
	t.Parallel()
	p := newFakePeer(t, map[string]any{"POST /topic/create": ""})
	nsqlookupd := peer(t, http.StatusNotFound, map[string]any{api.PathLivez: api.Error{Message: api.CodeNotFound}})
	e := envOn(t, host{unitDataPath: dataPathOf(t, p.address)}, nsqlookupd)
	var notes strings.Builder
	e.out.Err = &notes
	_, err := e.lookupd.Do(t.Context(), http.MethodPost, "/topic/create", nil)
	if err != nil || !strings.Contains(notes.String(), "the peer at "+p.address) {
		t.Errorf("the notes are %q: %v", &notes, err)
	}
}

func TestRecordedAddressGetsNoTokenOfTheUser(t *testing.T) {
	t.Parallel()
	p := newFakePeer(t, map[string]any{"GET " + api.PathConfig: api.Error{}})
	e := envOn(t, host{unitDataPath: dataPathOf(t, p.address)}, testutil.FreeAddress(t))
	_, err := e.lookupd.Do(t.Context(), http.MethodGet, api.PathConfig, nil)
	if sent := strings.Join(p.tokens, ""); err != nil || sent != "" {
		t.Errorf("the server has received %q: %v", sent, err)
	}
}

func TestRecordThatIsAPipeIsIgnored(t *testing.T) {
	t.Parallel()
	data, address := t.TempDir(), testutil.FreeAddress(t)
	must(t, os.Mkdir(filepath.Join(data, "state"), 0o700))
	must(t, syscall.Mkfifo(filepath.Join(data, "state", "http-address"), 0o600))
	if got := envOn(t, host{unitDataPath: data}, address).lookupd.First(); got != address {
		t.Errorf("uses %s", got)
	}
}

func TestLocalChecksFindThePeerByItsDataDirectory(t *testing.T) {
	t.Parallel()
	readyz := func(status int) string {
		return peer(t, status, map[string]any{"/readyz?exclude=quorum": "", "/readyz?" + healthCheckQuery: ""})
	}
	ready, notReady := readyz(http.StatusOK), readyz(http.StatusServiceUnavailable)
	data := dataPathOf(t, ready)
	for name, test := range map[string]struct {
		variable string
		args     []string
		want     int
	}{
		"check":             {args: []string{"check", "--local"}},
		"status":            {args: []string{"status", "--local"}},
		"-a wins":           {args: []string{"status", "--local", "-a", notReady}, want: exitUnhealthy},
		"LOOKUPD_ADDR wins": {args: []string{"status", "--local"}, variable: notReady, want: exitUnhealthy},
	} {
		env := map[string]string{"LOOKUPD_DATA_PATH": data, "LOOKUPD_ADDR": test.variable}
		if code, out, stderr := call(t, env, test.args...); code != test.want {
			t.Errorf("%s: exit code %d, want %d\n%s%s", name, code, test.want, out, stderr)
		}
	}
}
