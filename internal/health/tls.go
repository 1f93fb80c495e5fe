package health

import (
	"fmt"

	"github.com/lookupd/lookupd/internal/api"
)

func failsTLS(p api.PeerStatus) bool { return p.TLSError != "" }

// tlsAdvice says how to fix the failed TLS handshakes between peers, or returns "" if there are none. A failure does
// not show which side is wrong, so the advice relies on who still reaches whom.
func tlsAdvice(s *api.Status) string {
	suspects, failing := peerNames(s.Peers, failsTLS), countPeers(s.Peers, failsTLS)
	switch responding := len(s.Peers) - countPeers(s.Peers, isDown); {
	case failing == 0:
		return ""
	case responding > failing:
	case responding == 1 && failing > 1:
		suspects = s.SeenBy + " first"
	default:
		suspects = "all peers"
	}
	return fmt.Sprintf("check -peer-tls-cert and -peer-tls-root-ca-file on %s: all peers need unexpired files from "+
		"the same 'lookupctl secrets init'. Corrected files are loaded without a restart", suspects)
}
