package migrate

import (
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
)

const noQuorumAdvice = `
By default (-on-no-quorum=error), lookups fail while a majority of the peers is down: consumers keep their
connections, but find no new nsqds. Start the peers with -on-no-quorum=stale if any surviving peer should keep
serving lookups, as one nsqlookupd does, with responses that may be out of date.
`

// Advice returns a paragraph on -on-no-quorum, the one setting to decide on before a migration. It returns "" if all
// peers are known to serve lookups without a quorum.
func Advice(peers []api.PeerStatus) string {
	var unset, unknown []string
	for _, p := range peers {
		if p.OnNoQuorum == "" {
			unknown = append(unknown, p.Name)
		} else if p.OnNoQuorum != api.NoQuorumStale {
			unset = append(unset, p.Name)
		}
	}
	if len(peers) > 0 && len(unset)+len(unknown) == 0 {
		return ""
	}
	advice := noQuorumAdvice
	if len(unset) > 0 {
		advice += "Not set on: " + text.List(unset) + "\n"
	}
	if len(unknown) > 0 {
		advice += "Unknown for: " + text.List(unknown) + "\n"
	}
	return advice
}
