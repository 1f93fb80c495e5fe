package migrate

import (
	"fmt"
	"strings"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
)

const (
	noQuorumAdvice = `
By default (-on-no-quorum=error), lookups fail while a majority of the peers is down: consumers keep their
connections, but find no new nsqds. Start the peers with -on-no-quorum=stale if any surviving peer should keep
serving lookups, as one nsqlookupd does, with responses that may be out of date.
`
	repairAdvice = `
An nsqd that gets a message while it is starting can create the topic without its channels, which then miss
messages. Start the peers with -repair-channels to have lookupd create them. That protects a topic once all its
consumers use only lookupd.
`
	waitAdvice = `
An nsqd that waits for commits, because the peers cannot reach its HTTP port for example, creates topics without
their channels for much longer. Start the peers with -wait-for-commit=never, unless a client of yours needs OK.
`
)

// Advice returns a paragraph for each setting to decide on before a migration, unless all peers are known to have it.
func Advice(peers []api.PeerStatus) string {
	var b strings.Builder
	advise := func(paragraph string, read func(api.PeerStatus) (known, set bool)) {
		var unset, unknown []string
		for _, p := range peers {
			if known, set := read(p); !known {
				unknown = append(unknown, p.Name)
			} else if !set {
				unset = append(unset, p.Name)
			}
		}
		if len(unset)+len(unknown) > 0 || len(peers) == 0 {
			b.WriteString(paragraph)
		}
		if len(unset) > 0 {
			fmt.Fprintf(&b, "Not set on: %s\n", text.List(unset))
		}
		if len(unknown) > 0 {
			fmt.Fprintf(&b, "Unknown for: %s\n", text.List(unknown))
		}
	}
	advise(noQuorumAdvice, func(p api.PeerStatus) (bool, bool) {
		return p.OnNoQuorum != "", p.OnNoQuorum == api.NoQuorumStale
	})
	advise(repairAdvice, func(p api.PeerStatus) (bool, bool) {
		return p.RepairChannels != nil, p.RepairChannels != nil && *p.RepairChannels
	})
	advise(waitAdvice, func(p api.PeerStatus) (bool, bool) { return p.WaitForCommit != "", p.WaitForCommit == "never" })
	return b.String()
}
