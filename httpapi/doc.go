// Package httpapi serves nsqlookupd's HTTP API, with the same bodies, status codes, headers and redirects, and
// lookupd's own routes for health, status and administration.
//
// The package does not use Raft or bbolt directly. Package front owns the connections, and routes.go declares each
// route with its access check, its handler and its policy.
//
// Invariants:
//   - A successful registry read is linearizable unless it has the X-Lookupd-Stale-Ms header. A read that cannot be
//     served gets status 503, never an incomplete list.
//   - A successful write has been committed by the cluster.
//   - Lists are sorted and never null.
//   - Names that registry.ValidName rejects never reach the registry.
//   - All client input is checked against a size limit before it is buffered.
//
// Only the status and check caches hold a lock while they wait for other peers.
package httpapi
