// Package membership finds the other peers and remembers where they are. It also
// decides which cluster a new peer may enter (joinrule.go), and how (plan.go).
//
// Gossip is a hint about addresses. Only raft's configuration says who is a member
// and who votes; package cluster changes it. What gossip tells may be forged or late,
// so nothing here raises an epoch or takes a peer out.
package membership
