// Package health turns facts about a cluster into conclusions for operators: the status summary, the findings of
// "lookupctl check", and the diagnosis of "lookupctl why".
//
// All functions are pure. The caller collects the facts, including the current time, so the package does no I/O and
// its tests need no cluster. Sentences are built last, from structured data, and no program may parse them.
package health
