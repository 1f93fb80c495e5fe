// Command proof tries to break lookupd's promises with real processes. docs/dev/reliability.md describes how.
//
// Each kind of fault injection is a verb; this package only parses their flags, starts
// processes where a network or mounts of its own are needed, and adds results
// up. Packages:
//
//	load     the clients              fault    what breaks the cluster
//	history  what clients saw         disk     power cuts, damage, failing syncs
//	check    what they may have seen  round    one life of a cluster
//	witness  notes of the peers       nsqdinfo the HTTP port of a simulated nsqd
package main
