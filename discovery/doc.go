// Package discovery tells programs that use go-nsq about a new nsqd within milliseconds.
//
// [Connect] is for consumers, [Producer] is for publishers, and [Watcher] is for programs that only want the list of
// nsqds. Each takes the HTTP addresses of lookupd peers, as host:port or as the URL of /lookup. A DNS name stands for
// all of its addresses. Every peer knows every nsqd, so one that responds is enough.
//
// The package keeps a stream open to one peer, which sends the list of nsqds once and then its changes. It falls back
// to long polls for peers of lookupd 0.3.0 or earlier and for proxies that buffer responses, and to polls for
// nsqlookupd.
package discovery
