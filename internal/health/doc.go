// Package health turns facts about a cluster into conclusions for operators: the status summary and the findings of
// "lookupctl check".
//
// All functions are pure. The caller collects the facts, including the current time, so the package does no I/O and
// its tests need no cluster. Sentences are built last, from structured data, and no program may parse them.
package health
