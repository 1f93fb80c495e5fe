package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strings"

	"github.com/lookupd/lookupd/cmd/internal/localpeer"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/internal/values"
	"github.com/lookupd/lookupd/store/datadir"
)

// host tells where the peer on this host has its data directory, in which it records its HTTP address.
type host struct {
	dataPath     string // dataPath is LOOKUPD_DATA_PATH in lookupctl's own environment, or "".
	unitDataPath string // unitDataPath is LOOKUPD_DATA_PATH in lookupd.service.
	unitSettings string // unitSettings is the file that can override it there.
}

func thisHost(getenv func(string) string) host {
	dataPath, _ := values.Text(getenv("LOOKUPD_DATA_PATH")) // No peer starts with an invalid value.
	return host{dataPath: dataPath, unitDataPath: "/var/lib/lookupd", unitSettings: "/etc/default/lookupd"}
}

// peerDataPath returns the data directory of this host's peer. forService is true if the environment names that of
// lookupd.service, as in the backup unit and postinst.
func (h host) peerDataPath() (path string, forService bool) {
	service := h.unitDataPath
	settings, _ := os.ReadFile(h.unitSettings) // The file is optional.
	for line := range strings.Lines(string(settings)) {
		if name, value, _ := strings.Cut(line, "="); strings.TrimSpace(name) == "LOOKUPD_DATA_PATH" {
			service = cmp.Or(strings.Trim(strings.TrimSpace(value), `"'`), service)
		}
	}
	if h.dataPath == h.unitDataPath || h.dataPath == service {
		return service, true
	}
	return cmp.Or(h.dataPath, service), false
}

// findOwnPeer points the client at the peer on this host, unless the user has named an address or another lookupd has
// the default one. It decides once, so that a command never mixes the responses of two clusters.
func (e *env) findOwnPeer(ctx context.Context) {
	dataPath, forService := e.host.peerDataPath()
	recorded, err := localpeer.LoadAddress(dataPath)
	e.lookupd.TrustOwnHost(recorded)
	// The record outlasts the peer, and another cluster may have taken its port since.
	isRunning := err == nil && errors.Is(datadir.CheckUnlocked(dataPath, 0), datadir.ErrLocked)
	if !isRunning || e.addressGiven || e.addressInEnv || recorded.String() == e.lookupd.Addresses[0] {
		return
	}
	if !forService {
		switch e.lookupd.Identify(ctx) {
		case client.MaybeLookupd:
			return
		case client.OtherNSQ:
			e.nsqlookupd = new(*e.lookupd)
			e.lookupd.OnWrite = func() {
				e.out.NoteOnce("peer", "This goes to the peer at "+recorded.String()+
					", and not to the nsqlookupd at "+e.nsqlookupd.First()+".")
			}
		case client.NoServer:
		}
	}
	*e.lookupd = *e.lookupd.AtRecordedAddress()
}

// nameReader returns the client for a command that needs only the routes of nsqlookupd. Scripts may use such a command
// with an nsqlookupd at the default address, and starting a peer beside it must not change what they get.
func (e *env) nameReader() *client.Client {
	if e.nsqlookupd == nil {
		return e.lookupd
	}
	e.out.NoteOnce("nsqlookupd", "This is the response of the nsqlookupd at "+e.nsqlookupd.First()+
		". For the peer on this host, add: -a "+e.lookupd.First())
	return e.nsqlookupd
}

// localPeer returns the client for --local. In a container, that is the container's own peer, even if another one
// shares its network and has the default address.
func (e *env) localPeer() *client.Client {
	peer := e.lookupd.OnePeer()
	if e.addressGiven || e.addressInEnv || e.host.dataPath == "" {
		return peer
	}
	recorded, err := localpeer.LoadAddress(e.host.dataPath)
	if err != nil {
		return peer
	}
	peer.TrustOwnHost(recorded)
	return peer.AtRecordedAddress()
}
