// Package status assembles the reports that operators get from a peer: the status of the cluster, and the clients that
// its peers have seen. It stands above what it describes. Package cluster supplies the facts about consensus, package
// session those about the connected nsqds, and package health interprets them.
//
// A status has two sides. Each peer describes itself in Reporter.Details, which the other peers fetch as JSON. The peer
// that an operator asks combines the details of all in Reporter.Status. To add a fact about a peer, add a field to
// api.PeerStatus and set it on the first side.
//
// The package changes nothing and needs no quorum. It starts goroutines only in Reporter.Run, which logs changes in
// health and probes the nsqds whose condition the registry does not show.
package status
