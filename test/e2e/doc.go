// Package e2e tests lookupd from outside: real lookupd, nsqd, nsqadmin and
// nsqlookupd processes on loopback, real go-nsq producers and consumers. It is a
// module of its own so that NSQ stays out of the daemon's go.mod.
//
// The tests know nothing of the daemon's packages: what they see is what its
// users see. TestMain builds the programs; every test starts and ends its own
// cluster. Waiting polls with a deadline that tells the last reason. Tests that
// take the whole machine run first, one after another, all others side by side.
//
// Some tests need root, Chromium or Docker, and are skipped without them.
// docs/dev/testing.md lists the flags and the rules for retries and budgets.
package e2e
