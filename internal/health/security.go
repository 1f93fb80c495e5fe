package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/api"
)

func checkSecurity(_ Facts, p api.PeerStatus, report reportFunc) {
	if p.Security == nil {
		return
	}
	checkPeerPorts(p, report)
	if p.Security.LocalAccess != nil {
		checkLocalAccess(p.Name, *p.Security.LocalAccess, report)
	}
}

func checkPeerPorts(p api.PeerStatus, report reportFunc) {
	isProtected := p.Security.PeerTLS && p.Security.GossipKey
	if !p.Security.Exposed || isProtected {
		return
	}
	var missing []string
	if !p.Security.PeerTLS {
		missing = append(missing, "no mutual TLS on the peer port")
	}
	if !p.Security.GossipKey {
		missing = append(missing, "no gossip key")
	}
	report(api.Finding{
		What:   p.Name + " has " + strings.Join(missing, " and ") + ", off loopback",
		Impact: "anyone who reaches those ports can change the cluster",
		Next: "docs/security.md: give all peers certificates and a gossip key. " +
			"Plan a short outage, because peers with and without them reject each other",
	})
}

// checkLocalAccess reports only notes, because a host may have no other users and no proxy.
func checkLocalAccess(peer string, access api.LocalAccess, report reportFunc) {
	// The users of a sandbox's host could change the cluster through its peer port anyway.
	if access.LoopbackAdmin && !access.Sandbox {
		report(api.Finding{
			Level: api.LevelOK, What: "-admin-cidr of " + peer + " includes loopback",
			Impact: "every user of its host is an admin without a token, and so may be the clients of a proxy there",
			Next:   "remove loopback from -admin-cidr. lookupctl does not need it as root or as the peer's user",
		})
	}
	for _, setting := range access.ReadableTokenFiles {
		report(api.Finding{
			Level: api.LevelOK, What: fmt.Sprintf("-%s of %s is readable by all users", setting, peer),
			Impact: "whoever can reach the file on its host can use the tokens",
			Next:   "chmod o-r the file, or set defaultMode: 0440 if it is in a Kubernetes Secret",
		})
	}
}

func checkCertificates(f Facts, p api.PeerStatus, report reportFunc) {
	check := func(of, impact string, unix, lifetimeMS int64) {
		warn, crit := certificateWarn, certificateCrit
		if lifetime := fromMillis(lifetimeMS); lifetime > 0 {
			// Automatic renewal usually happens when a third of the lifetime is left.
			warn, crit = min(warn, lifetime/4), min(crit, lifetime/10)
		}
		expiry := time.Unix(unix, 0)
		left := expiry.Sub(f.Now)
		if unix == 0 || left > warn {
			return
		}
		verb := "expires"
		if left <= 0 {
			verb = "expired"
		}
		finding := api.Finding{
			What:   fmt.Sprintf("%s %s on %s", of, verb, expiry.UTC().Format("2006-01-02 15:04 MST")),
			Impact: impact, Next: "replace the file; lookupd reloads it automatically",
		}
		if left < crit {
			finding.Level = api.LevelCrit
		}
		report(finding)
	}
	if p.Security != nil {
		check("the certificate of "+p.Name, "after that the other peers refuse it",
			p.Security.CertificateEnds, p.Security.CertificateLifetimeMS)
		check("the certificate of the HTTP port of "+p.Name, "after that HTTPS clients refuse it",
			p.Security.HTTPCertificateEnds, p.Security.HTTPCertificateLifetimeMS)
	}
}

func checkFiles(_ Facts, p api.PeerStatus, report reportFunc) {
	if p.Security == nil {
		return
	}
	for _, e := range p.Security.FileErrors {
		report(api.Finding{
			Level: api.LevelCrit, What: fmt.Sprintf("%s cannot load -%s: %s", p.Name, e.Setting, e.Error),
			Impact: "after a restart at the latest, whoever needs the file is refused",
			Next:   "correct the file; lookupd loads it within a second",
		})
	}
}
