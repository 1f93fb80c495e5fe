// Package discovery tells programs that use go-nsq about a new nsqd within milliseconds.
//
// [Connect] is for consumers, [Producer] is for publishers, and [Watcher] is for programs that only want the list of
// nsqds.
//
// # MaxInFlight
//
// A consumer's MaxInFlight must be at least the number of its nsqds. With go-nsq's default of 1, the nsqds take turns,
// and messages wait for minutes. A Producer spreads each topic over every nsqd that lookupd lists, unless
// [Options.PublishFilter] selects some, so check the consumers of a topic before you publish to it.
//
// # Addresses
//
// Each of the three takes the HTTP addresses of lookupd peers, as host:port or as the URL of /lookup. A DNS name stands
// for all of its addresses. Every peer knows every nsqd, so one that responds is enough. The examples expect a peer at
// 127.0.0.1:4161.
//
// The package keeps a stream open to one peer, which sends the list of nsqds once and then its changes. If a server or
// a proxy does not serve that stream, the package falls back to long polls, and then to plain polls.
package discovery
